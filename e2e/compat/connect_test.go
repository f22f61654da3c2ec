//go:build e2e

package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"lockstep/e2e/harness"
)

const connectHalf = 100 // lines before the restart, and as many after it

// connectJob copies a file into a topic and the topic into another file, as in
// Kafka's quickstart.
type connectJob struct {
	dir, topic string
	port       int // of the worker's REST server
}

func newConnectJob(r *compatRun, name string) (connectJob, error) {
	j := connectJob{dir: filepath.Join(r.c.Dir, name), topic: name}
	if err := os.MkdirAll(j.dir, 0o755); err != nil {
		return j, err
	}
	var err error
	j.port, err = harness.TakePort()
	return j, err
}

// file is a file of the job's own.
func (j connectJob) file(name string) string { return filepath.Join(j.dir, name) }

func (j connectJob) source() map[string]string {
	return map[string]string{
		"name": j.topic + "-source", "connector.class": "FileStreamSource", "tasks.max": "1", "file": j.file("in.txt"), "topic": j.topic,
	}
}

func (j connectJob) sink() map[string]string {
	return map[string]string{
		"name": j.topic + "-sink", "connector.class": "FileStreamSink", "tasks.max": "1", "file": j.file("out.txt"), "topics": j.topic,
	}
}

// worker is what Kafka's own sample of a worker's properties has.
func (j connectJob) worker(r *compatRun, more map[string]string) map[string]string {
	config := map[string]string{
		"bootstrap.servers": strings.Join(r.c.Bootstrap(), ","), "listeners": "http://" + harness.Loopback(j.port),
		"key.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter": "org.apache.kafka.connect.json.JsonConverter",
		"offset.flush.interval.ms": "10000",
	}
	maps.Copy(config, more)
	return config
}

func writeProperties(path string, config map[string]string) error {
	var b strings.Builder
	for key, value := range config {
		fmt.Fprintf(&b, "%s=%s\n", key, value)
	}
	return os.WriteFile(path, []byte(b.String()), 0o644)
}

func connectStandalone(ctx context.Context, r *compatRun) error {
	j, err := newConnectJob(r, "connect-standalone")
	if err != nil {
		return err
	}
	var files []string
	for name, config := range map[string]map[string]string{
		"worker": j.worker(r, map[string]string{"offset.storage.file.filename": j.file("offsets")}), "source": j.source(), "sink": j.sink(),
	} {
		if err := writeProperties(j.file(name+".properties"), config); err != nil {
			return err
		}
	}
	for _, name := range []string{"worker", "source", "sink"} {
		files = append(files, j.file(name+".properties"))
	}
	return j.run(ctx, r, "org.apache.kafka.connect.cli.ConnectStandalone", files, nil)
}

func connectDistributed(ctx context.Context, r *compatRun) error {
	return r.distributed(ctx, "connect-distributed", nil, nil)
}

// connectExactlyOnce writes the lines, their offsets and the connectors' settings in transactions.
func connectExactlyOnce(ctx context.Context, r *compatRun) error {
	const name = "connect-exactly-once"
	worker := map[string]string{"exactly.once.source.support": "enabled", "consumer.isolation.level": "read_committed"}
	if err := r.distributed(ctx, name, worker, map[string]string{"exactly.once.support": "required"}); err != nil {
		return err
	}
	l, err := readCommitted(ctx, r.c.Node(1).Broker.Addr(), name, 1)
	if err == nil && l.markers == 0 {
		err = fmt.Errorf("no transaction wrote to %s: nothing was shown", name)
	}
	return err
}

// distributed runs a worker that keeps its connectors, offsets and status in compacted
// topics of the cluster, and must find them again after the restart. The maps are further
// settings of the worker and of its source.
func (r *compatRun) distributed(ctx context.Context, name string, ofWorker, ofSource map[string]string) error {
	j, err := newConnectJob(r, name)
	if err != nil {
		return err
	}
	worker, source := j.worker(r, map[string]string{
		"group.id": name, "offset.storage.topic": name + "-offsets", "config.storage.topic": name + "-configs", "status.storage.topic": name + "-status",
	}), j.source()
	maps.Copy(worker, ofWorker)
	maps.Copy(source, ofSource)
	if err := writeProperties(j.file("worker.properties"), worker); err != nil {
		return err
	}
	return j.run(ctx, r, "org.apache.kafka.connect.cli.ConnectDistributed", []string{j.file("worker.properties")}, func(ctx context.Context, a *runningApp) error {
		return a.until(ctx, func(ctx context.Context) error { return errors.Join(j.post(ctx, source), j.post(ctx, j.sink())) })
	})
}

// run has a worker copy, restarts it in the middle, and compares the file and
// the brokers with what went in. begin is called after the first start.
func (j connectJob) run(ctx context.Context, r *compatRun, class string, args []string, begin func(context.Context, *runningApp) error) error {
	for _, until := range []int{connectHalf, 2 * connectHalf} {
		if err := j.append(until-connectHalf, until); err != nil {
			return err
		}
		a, err := r.startJavaApp("Kafka Connect", class, args...)
		if err != nil {
			return err
		}
		if begin != nil && until == connectHalf {
			err = begin(ctx, a)
		}
		if err == nil {
			err = a.until(ctx, func(context.Context) error { return j.copied(until) })
		}
		if err := errors.Join(err, a.stop(ctx)); err != nil {
			return err
		}
	}
	return r.everywhere(ctx, j.topic, 1, func(records []fullRecord) error {
		if len(records) != 2*connectHalf {
			return fmt.Errorf("%d records stand in %s, want %d", len(records), j.topic, 2*connectHalf)
		}
		for i, rec := range records {
			if want := fmt.Sprintf(`"payload":"line %d"`, i); !strings.Contains(rec.id, want) {
				return fmt.Errorf("record %d of %s is %s, want %s in it", i, j.topic, rec.id, want)
			}
		}
		return nil
	})
}

func connectLines(from, to int) string {
	var b strings.Builder
	for i := from; i < to; i++ {
		fmt.Fprintf(&b, "line %d\n", i)
	}
	return b.String()
}

func (j connectJob) append(from, to int) error {
	f, err := os.OpenFile(j.file("in.txt"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(connectLines(from, to))
	return errors.Join(err, f.Close())
}

// copied compares the file that came out with so many lines that went in.
func (j connectJob) copied(lines int) error {
	out, err := os.ReadFile(j.file("out.txt"))
	if err == nil && string(out) != connectLines(0, lines) {
		err = fmt.Errorf("%d lines came out, want %d, each once and in order", bytes.Count(out, []byte("\n")), lines)
	}
	return err
}

// post creates a connector by the worker's REST interface, unless it is there.
func (j connectJob) post(ctx context.Context, config map[string]string) error {
	return callJSON(ctx, http.MethodPut, "http://"+harness.Loopback(j.port)+"/connectors/"+config["name"]+"/config", config, &struct{}{})
}
