//go:build e2e

package protocol

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const extremeTopic = "extremes"

// TestExtremeValues takes requests that work, and gives one field after the other the extreme
// values of its type. Unlike the frames of TestMutatedFrames these get far: into the Raft log,
// the snapshots and the brokers. Each is answered or its connection closed, no node is harmed,
// and all nodes start again.
func TestExtremeValues(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{
		Groups:   1, // one node leads and coordinates everything
		Settings: func(*harness.Node) []string { return []string{"raft.snapshot_bytes=1MiB"} },
		Prepare: func(_ *testing.T, n *harness.Node) {
			n.Broker.Settings = append(n.Broker.Settings, "super.users=User:ANONYMOUS",
				"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
		},
	})
	c.CreateTopic(c.Node(1), extremeTopic, 1)
	x := &extremes{t: t, c: c}
	x.batches()
	x.transactions()
	for _, usual := range usualRequests {
		x.requests(usual)
	}
	x.topicSettings()
	t.Logf("%d requests, %d of them closed their connection", x.sent, x.closed)

	for range 4 { // enough for a snapshot
		x.produce("padding", extremeTopic, newLargeBatch(900_000))
	}
	for _, n := range c.Nodes {
		n.StopProxy(t)
	}
	for _, n := range c.Nodes {
		n.StartProxy(t)
	}
	c.WaitHealthy()
	for _, event := range []string{"panic", "refused a command", "quarantined"} {
		if lines := c.LogLines(event); len(lines) > 0 {
			t.Errorf("%d lines with %q, first: %.500s", len(lines), event, lines[0])
		}
	}
	c.Trusted(t.Context())
	c.Verify()
}

// extremes sends requests to the leader, one at a time.
type extremes struct {
	t            *testing.T
	c            *harness.Cluster
	sent, closed int
}

// leader returns the address of the node that leads and coordinates.
func (x *extremes) leader(before string) string {
	x.t.Helper()
	var leaders map[int32]int
	harness.WaitFor(x.t, "a leader before "+before, time.Minute, func(ctx context.Context) (err error) {
		leaders, err = harness.PartitionLeaders(ctx, x.c.Node(1), extremeTopic, 1)
		return err
	})
	return x.c.Node(leaders[0]).KafkaAddr()
}

// send returns nil if the connection was closed.
func (x *extremes) send(what string, req kmsg.Request) kmsg.Response {
	x.t.Helper()
	leader := x.leader(what)
	ctx, cancel := context.WithTimeout(x.t.Context(), 30*time.Second)
	defer cancel()
	x.sent++
	resp, err := harness.RawRoundTrip(ctx, leader, req)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		x.t.Errorf("%s: no answer", what)
	case err != nil && resp != nil:
		x.t.Errorf("%s: the answer cannot be read: %v", what, err)
	case err != nil:
		x.closed++
	}
	for _, n := range x.c.Nodes {
		if !n.Running() {
			x.t.Fatalf("%s: node %d ended", what, n.ID)
		}
	}
	return resp
}

// requests sends every variant of a request, in its first and its last version.
func (x *extremes) requests(usual usualRequest) {
	for _, version := range usual.versions {
		for i := range changesOf(usual.make("")) {
			req := usual.make(fmt.Sprint("x", x.sent))
			req.SetVersion(version)
			before := string(req.AppendTo(nil))
			change := changesOf(req)[i]
			change.apply()
			if p, ok := req.(*kmsg.ProduceRequest); ok && p.Acks == 0 || before == string(req.AppendTo(nil)) {
				continue // it wants no response, or this version lacks the field
			}
			x.send(fmt.Sprintf("%s %d, %s", kmsg.NameForKey(req.Key()), version, change.name), req)
		}
	}
}

// transactions sends every variant of a transaction's requests, each in an open transaction of its own.
// Every second one is committed then, and the others stay open.
func (x *extremes) transactions() {
	const group = "in transactions"
	requests := func(p *transactor) []kmsg.Request {
		return []kmsg.Request{p.init(), p.add(extremeTopic, 0), p.addGroup(group), p.stage(group, extremeTopic, 0), p.end(true)}
	}
	for n, usual := range requests(new(transactor)) {
		for i := range changesOf(usual) {
			p := newTransactor(x.t.Context(), x.leader("a transaction"), fmt.Sprint("x", x.sent))
			p.must(p.add(extremeTopic, 0), p.addGroup(group), p.produce(extremeTopic, 0, 0))
			if p.err != nil {
				x.t.Fatal(p.err)
			}
			req := requests(p)[n]
			change := changesOf(req)[i]
			change.apply()
			x.send(kmsg.NameForKey(req.Key())+", "+change.name, req)
			if i%2 == 0 {
				x.send("a commit after "+change.name, p.end(true))
			}
		}
	}
}

// produce expects that a batch is taken or refused. A timeout means that the node took it and its
// broker did not.
func (x *extremes) produce(what, topic string, records []byte) {
	x.t.Helper()
	resp, ok := x.send(what, harness.RawProduceRequest(topic, 0, records, 20*time.Second)).(*kmsg.ProduceResponse)
	if ok && resp.Topics[0].Partitions[0].ErrorCode == kerr.RequestTimedOut.Code {
		x.t.Errorf("%s: timed out", what)
	}
}

// batches changes the fields of a batch's header. The checksum stays right.
func (x *extremes) batches() {
	for i := range changesOf(new(kmsg.RecordBatch)) {
		for _, b := range []harness.Batch{{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{"a", "b"}}, {ProducerID: int64(1000 + i), Epoch: 0, Sequence: 0, Values: []string{"a", "b"}}} {
			var header kmsg.RecordBatch
			if err := header.ReadFrom(b.Encode()); err != nil {
				x.t.Fatal(err)
			}
			change := changesOf(&header)[i]
			change.apply()
			x.produce("a batch with "+change.name, extremeTopic, sealed(header.AppendTo(nil)))
		}
	}
}

// topicSettings gives every setting of a topic extreme values, and produces under each.
func (x *extremes) topicSettings() {
	const topic = "settings"
	x.c.CreateTopic(x.c.Node(1), topic, 1)
	all := x.send("all settings", &kmsg.DescribeConfigsRequest{Version: 1,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}})
	for _, setting := range all.(*kmsg.DescribeConfigsResponse).Resources[0].Configs {
		for _, value := range []string{"", "0", "-1", "2147483647", "9223372036854775807", "NaN"} {
			what := setting.Name + "=" + value
			x.send(what, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic,
				ResourceName: topic, Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: setting.Name, Value: &value}}}}})
			x.produce("a batch under "+what, topic, harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{"a"}}.Encode())
		}
	}
}

// fieldChange sets one field to one value.
type fieldChange struct {
	name  string
	apply func()
}

func changesOf(pointer any) []fieldChange { return fieldChanges(reflect.ValueOf(pointer), "") }

func fieldChanges(v reflect.Value, path string) (all []fieldChange) {
	set := func(values ...any) {
		for _, to := range values {
			all = append(all, fieldChange{fmt.Sprintf("%s=%.20q", path, fmt.Sprint(to)), func() { v.Set(reflect.ValueOf(to).Convert(v.Type())) }})
		}
	}
	switch v.Kind() {
	case reflect.Pointer:
		return fieldChanges(v.Elem(), path)
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() && f.Name != "Version" {
				all = append(all, fieldChanges(v.Field(i), path+"."+f.Name)...)
			}
		}
	case reflect.Slice:
		if v.Len() > 0 && v.Type().Elem().Kind() != reflect.Uint8 {
			twice := fieldChange{path + " twice", func() { v.Set(reflect.Append(v, v.Index(0))) }}
			return append(fieldChanges(v.Index(0), path), twice)
		}
	case reflect.String:
		set("", "\xff\x00\n", strings.Repeat("x", math.MaxInt16), strings.Repeat("\x01", 9000))
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		largest := int64(math.MaxInt64) >> (64 - v.Type().Bits())
		set(0, -1, -2, largest, -largest-1)
	case reflect.Float64:
		set(0, -1, math.MaxFloat64, math.Inf(1), math.NaN())
	}
	return all
}
