//go:build e2e

package compat

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// compatApps are applications that people run beside a Kafka cluster. Each is
// set up as its own documentation says, with its defaults, does a job, is
// restarted once in the middle of it, and is held to what stands on the brokers.
var compatApps = []*compatFeature{
	{name: "Kafka Streams: word count and join, at_least_once", quick: true, install: needs(harness.AppJars), run: streamsApp},
	{name: "Kafka Streams: word count and join, exactly_once_v2", install: needs(harness.AppJars), run: streamsExactlyOnce},
	{name: "Kafka Connect, distributed: file source and sink", quick: true, install: needs(harness.AppJars), run: connectDistributed},
	{name: "Kafka Connect, distributed: the same with exactly.once.source.support", install: needs(harness.AppJars), run: connectExactlyOnce},
	{name: "Kafka Connect, standalone: file source and sink", install: needs(harness.AppJars), run: connectStandalone},
	{name: "MirrorMaker 2: from a plain broker, and back", install: needs(harness.AppJars), run: mirrorMaker},
	{name: "Flink: exactly-once sinks through a node's kill -9 and a restart from a checkpoint", kills: true, install: needs(flinkJars), run: flinkSinks},
	{name: "Spring for Apache Kafka: KafkaTransactionManager, with rollbacks", install: needs(springJars), run: springTransactions},
	{name: "Spring for Apache Kafka: share listeners", install: needs(springJars), run: springShares},
	{name: "quixstreams: word count", install: needs(appVenv), run: quixStreams},
	{name: "kafkatop: lag of a consumer group", install: needs(appVenv), run: lagMonitor},
	{name: "OpenTelemetry Collector, kafkametrics: brokers, partitions, lag", install: needs(exporterProgram), run: metricsExporter},
	{name: "Karapace: Avro schemas in two instances, the elected one killed", install: needs(karapacePython), run: schemaRegistry},
	{name: "Kafdrop: brokers, topics, configs, messages and lag; create and delete a topic", install: needs(kafdropJar), run: kafdropUI},
}

func needs[T any](get func() (T, error)) func() error {
	return func() error {
		_, err := get()
		return err
	}
}

// appTime bounds each wait for an application: some commit every 30 s only.
const appTime = 2 * time.Minute

// runningApp is an application at work.
type runningApp struct {
	name string
	proc *harness.Process
	said *harness.Lines
}

// startJavaApp starts one of Kafka's applications: a class, or a source file of
// compat/apps.
func (r *compatRun) startJavaApp(name, class string, args ...string) (*runningApp, error) {
	return startWith(harness.AppJars, r.c.Dir, name, class, args...)
}

// startWith starts a Java program, which logs into dir.
func startWith(jars func() (*harness.KafkaDist, error), dir, name, class string, args ...string) (*runningApp, error) {
	d, err := jars()
	if err != nil {
		return nil, err
	}
	a := &runningApp{name: name, said: harness.NewLines()}
	a.proc, err = d.StartJava(dir, class, a.said, a.said, args...)
	return a, err
}

// until returns when ok is nil. It is an error when the application ends before.
func (a *runningApp) until(ctx context.Context, ok func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, appTime)
	defer cancel()
	err := harness.WaitUntil(ctx, 500*time.Millisecond, func(ctx context.Context) error {
		if a.proc.Exited() {
			cancel()
			return errors.New("the application ended")
		}
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		return ok(ctx)
	})
	if err != nil {
		return fmt.Errorf("%s: %w; it said: %s", a.name, err, firstProblem(strings.Join(a.said.Snapshot(), "\n")))
	}
	return nil
}

// stop ends the application as an operator does. One that ended before is an error.
func (a *runningApp) stop(ctx context.Context) error {
	if a.proc.Exited() {
		return fmt.Errorf("%s ended by itself: %s", a.name, firstProblem(strings.Join(a.said.Snapshot(), "\n")))
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return a.proc.Stop(ctx)
}

// callJSON asks an application's REST interface and decodes the response.
func callJSON(ctx context.Context, method, url string, body, answer any) error {
	var sent []byte
	if body != nil {
		var err error
		if sent, err = json.Marshal(body); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(sent))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	said, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= 300 {
		err = errors.New(resp.Status)
	}
	if err == nil {
		err = json.Unmarshal(said, answer)
	}
	if err != nil {
		return fmt.Errorf("%s %s: %w: %s", method, url, err, harness.LastBytes(string(said), 500))
	}
	return nil
}

// feed produces key-value pairs.
func feed(ctx context.Context, bootstrap []string, topic string, pairs ...[2]string) error {
	cl, err := kgo.NewClient(append(harness.ClientOpts(bootstrap), kgo.AllowAutoTopicCreation())...)
	if err != nil {
		return err
	}
	defer cl.Close()
	var records []*kgo.Record
	for _, p := range pairs {
		records = append(records, &kgo.Record{Topic: topic, Key: []byte(p[0]), Value: []byte(p[1])})
	}
	return cl.ProduceSync(ctx, records...).FirstErr()
}

// cameOutOnce wants the records 0 to count-1, each once, and no other. The format
// is that of key=value, given the record's number.
func cameOutOnce(count int, format string) func([]fullRecord) error {
	return func(records []fullRecord) error {
		seen := map[string]int{}
		for _, rec := range records {
			seen[rec.key+"="+rec.id]++
		}
		for i := range count {
			if n := seen[fmt.Sprintf(format, i)]; n != 1 {
				return fmt.Errorf("record %d of %d came out %d times", i, count, n)
			}
		}
		if len(seen) != count {
			return fmt.Errorf("%d records came out, want %d", len(seen), count)
		}
		return nil
	}
}

// appVersions names what was run.
func appVersions() string {
	requirements, err := os.ReadFile("compat/apps/requirements.txt")
	if err != nil {
		return "(unknown)"
	}
	python := strings.ReplaceAll(strings.TrimSpace(string(requirements)), "==", " ")
	return "Kafka Streams, Kafka Connect and MirrorMaker 2 " + jarsVersion(harness.AppJars) + ", Flink's connector " + jarsVersion(flinkJars) +
		", Spring for Apache Kafka " + jarsVersion(springJars) + ", " + strings.ReplaceAll(python, "\n", ", ") +
		", kafkametrics " + exporterVersion() + ", Karapace " + karapaceVersion() + ", Kafdrop " + kafdropVersion()
}

func jarsVersion(jars func() (*harness.KafkaDist, error)) string {
	d, err := jars()
	if err != nil {
		return "(unknown)"
	}
	return d.Version
}
