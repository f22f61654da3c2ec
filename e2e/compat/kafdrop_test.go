//go:build e2e

package compat

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

const (
	kafdropTopic      = "kafdrop.topic"
	kafdropGroup      = "kafdrop.group"
	kafdropPartitions = 3
	kafdropRecords    = 30
)

// kafdropJar is Kafdrop's executable jar. No package index has it, so the suite cannot install it by itself.
func kafdropJar() (string, error) {
	jar := os.Getenv("COMPAT_KAFDROP")
	if jar == "" {
		return "", fmt.Errorf("%w: get the jar of a Kafdrop release, then make compat KAFDROP=FILE names it", errNotRun)
	}
	return jar, nil
}

func kafdropVersion() string {
	jar, err := kafdropJar()
	if err != nil {
		return "(not run)"
	}
	files, err := zip.OpenReader(jar)
	if err != nil {
		return "(unknown)"
	}
	defer files.Close()

	manifest, err := fs.ReadFile(files, "META-INF/MANIFEST.MF")
	m := regexp.MustCompile(`Implementation-Version: (\S+)`).FindSubmatch(manifest)
	if err != nil || m == nil {
		return "(unknown)"
	}
	return string(m[1])
}

// kafdrop is a running instance of that web UI.
type kafdrop struct {
	*runningApp
	url string
}

// kafdropUI uses the UI's forms to make changes, and its JSON views to read. They have the same data as its pages.
func kafdropUI(ctx context.Context, r *compatRun) error {
	if err := r.withKafdrop(ctx, kafdropShowsBrokers, kafdropCreates); err != nil {
		return err
	}
	return r.withKafdrop(ctx, kafdropShowsConfigs, kafdropShowsMessages, kafdropShowsLag, kafdropShowsPages, kafdropDeletes)
}

// withKafdrop starts Kafdrop, runs the steps, and stops it.
func (r *compatRun) withKafdrop(ctx context.Context, steps ...func(context.Context, *compatRun, *kafdrop) error) (err error) {
	jar, err := kafdropJar()
	if err != nil {
		return err
	}
	d, err := harness.SharedDist()
	if err != nil {
		return err
	}
	port, err := harness.TakePort()
	if err != nil {
		return err
	}

	k := &kafdrop{runningApp: &runningApp{name: "Kafdrop", said: harness.NewLines()}, url: "http://" + harness.Loopback(port)}
	cmd := harness.CommandTo(k.said, d.Java, "-Xmx256m", "-XX:TieredStopAtLevel=1", "-jar", jar,
		"--kafka.brokerConnect="+strings.Join(r.c.Bootstrap(), ","), "--message.sendEnabled=true",
		"--server.address=127.0.0.1", "--server.port="+strconv.Itoa(port), "--management.server.port=-1")
	cmd.Dir = r.c.Dir
	if k.proc, err = harness.StartProcess(k.name, cmd); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.stop(ctx)) }()

	err = k.until(ctx, func(ctx context.Context) error {
		_, err := k.call(ctx, "/health_check", "*/*", nil)
		return err
	})
	if err != nil {
		return err
	}
	for _, step := range steps {
		if err := step(ctx, r, k); err != nil {
			return err
		}
	}
	return nil
}

// call gets a path, or posts the form to it.
func (k *kafdrop) call(ctx context.Context, path, accept string, form url.Values) (string, error) {
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(ctx, method, k.url+path, strings.NewReader(form.Encode()))
	if err != nil {
		return "", err
	}
	req.Header.Set("Accept", accept)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, harness.LastBytes(string(body), 500))
	}
	return string(body), err
}

func (k *kafdrop) view(ctx context.Context, path string, into any) error {
	body, err := k.call(ctx, path, "application/json", nil)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(body), into)
}

func kafdropShowsBrokers(ctx context.Context, r *compatRun, k *kafdrop) error {
	var brokers []struct {
		Port       int
		Controller bool
	}
	if err := k.view(ctx, "/broker", &brokers); err != nil {
		return err
	}

	var shown []string
	controllers := 0
	for _, b := range brokers {
		shown = append(shown, harness.Loopback(b.Port))
		if b.Controller {
			controllers++
		}
	}
	slices.Sort(shown)
	if want := slices.Sorted(slices.Values(r.c.Bootstrap())); !slices.Equal(shown, want) || controllers != 1 {
		return fmt.Errorf("it shows the brokers %+v, want %v with one controller", brokers, want)
	}
	return nil
}

// kafdropCreates creates the topic and writes one record through the UI. Another client writes the other records.
func kafdropCreates(ctx context.Context, r *compatRun, k *kafdrop) error {
	topic := url.Values{"name": {kafdropTopic}, "partitionsNumber": {strconv.Itoa(kafdropPartitions)}, "replicationFactor": {"3"}}
	if _, err := k.call(ctx, "/topic", "*/*", topic); err != nil {
		return err
	}
	if err := r.led(ctx, kafdropTopic, kafdropPartitions); err != nil {
		return err
	}
	if err := produceTo(ctx, r.c, kafdropTopic, kafdropPartitions, "m", kafdropRecords-1); err != nil {
		return err
	}

	last := kafdropRecords - 1
	record := url.Values{"topic": {kafdropTopic}, "topicPartition": {strconv.Itoa(last % kafdropPartitions)},
		"key": {"k"}, "value": {fmt.Sprintf("m-%d.", last)}}
	if _, err := k.call(ctx, "/topic/"+kafdropTopic+"/addmessage", "text/html", record); err != nil {
		return err
	}
	_, err := onEveryBroker(ctx, r.c.Nodes, kafdropTopic, kafdropPartitions, kafdropRecords)
	return err
}

// kafdropShowsConfigs wants the topic's own config, and none of those that the nodes set on their brokers.
func kafdropShowsConfigs(ctx context.Context, r *compatRun, k *kafdrop) error {
	topic, err := r.withTopic(ctx, "kafdrop", 1, "retention.ms", "7200000")
	if err != nil {
		return err
	}

	var shown struct{ Config map[string]string }
	if err := k.view(ctx, "/topic/"+topic, &shown); err != nil {
		return err
	}

	// Kafka 4 makes this config a dynamic default at its first start, and Kafdrop lists those for every topic.
	delete(shown.Config, "min.insync.replicas")
	if len(shown.Config) != 1 || shown.Config["retention.ms"] != "7200000" {
		return fmt.Errorf("it shows the configs %v, want only retention.ms=7200000", shown.Config)
	}
	return nil
}

func kafdropShowsMessages(ctx context.Context, _ *compatRun, k *kafdrop) error {
	var topic struct {
		TotalSize  int
		Partitions []struct{ InSyncReplicas []struct{ ID int } }
	}
	if err := k.view(ctx, "/topic/"+kafdropTopic, &topic); err != nil {
		return err
	}
	inSync := 0
	for _, p := range topic.Partitions {
		inSync += len(p.InSyncReplicas)
	}
	if topic.TotalSize != kafdropRecords || inSync != 3*kafdropPartitions {
		return fmt.Errorf("it shows %+v, want %d records, and three in-sync replicas of each partition", topic, kafdropRecords)
	}

	var messages []struct {
		Partition, Offset int
		Message           string
	}
	if err := k.view(ctx, "/topic/"+kafdropTopic+"/allmessages", &messages); err != nil {
		return err
	}
	for _, m := range messages {
		if want := fmt.Sprintf("m-%d.", m.Offset*kafdropPartitions+m.Partition); m.Message != want {
			return fmt.Errorf("it shows the message %+v, want %s there", m, want)
		}
	}
	if len(messages) != kafdropRecords {
		return fmt.Errorf("it shows %d messages, want %d", len(messages), kafdropRecords)
	}
	return nil
}

func kafdropShowsLag(ctx context.Context, r *compatRun, k *kafdrop) error {
	member, err := kgo.NewClient(append(harness.ClientOpts(r.c.Bootstrap()),
		kgo.ConsumerGroup(kafdropGroup), kgo.ConsumeTopics(kafdropTopic), kgo.DisableAutoCommit())...)
	if err != nil {
		return err
	}
	defer member.Close()
	if err := commitAt(ctx, member, kafdropTopic, []int64{2, 5, 10}); err != nil {
		return err
	}

	var group struct {
		Topics []struct{ Partitions []struct{ Lag int } }
	}
	if err := k.view(ctx, "/consumer/"+kafdropGroup, &group); err != nil {
		return err
	}
	var lags []int
	for _, topic := range group.Topics {
		for _, p := range topic.Partitions {
			lags = append(lags, p.Lag)
		}
	}
	if want := []int{8, 5, 0}; !slices.Equal(lags, want) {
		return fmt.Errorf("it shows the lags %v, want %v", lags, want)
	}
	return nil
}

// kafdropShowsPages checks that the HTML pages render, and name what belongs on them.
func kafdropShowsPages(ctx context.Context, _ *compatRun, k *kafdrop) error {
	for path, want := range map[string]string{
		"/":                         kafdropTopic,
		"/broker/1":                 kafdropTopic,
		"/topic/" + kafdropTopic:    kafdropGroup,
		"/consumer/" + kafdropGroup: kafdropTopic,
	} {
		page, err := k.call(ctx, path, "text/html", nil)
		if err == nil {
			err = wantText(page, want)
		}
		if err != nil {
			return fmt.Errorf("the page %s: %w", path, err)
		}
	}
	return nil
}

func kafdropDeletes(ctx context.Context, r *compatRun, k *kafdrop) error {
	if _, err := k.call(ctx, "/topic/"+kafdropTopic+"/delete", "text/html", url.Values{}); err != nil {
		return err
	}
	return r.gone(ctx, kafdropTopic)
}
