//go:build e2e

package harness

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Contestant is one system that a benchmark measures, with its processes.
type Contestant struct {
	Name    string // the column: a to d, or o
	What    string
	Seeds   []string
	Brokers []*Process
	Proxies []*Process
	Cluster *Cluster          // of Lockstep only
	Natives []*Broker         // of a native cluster only
	Config  map[string]string // of every topic
	Copies  int16
}

// BenchJVM is what operators run Kafka with, in place of the tests' flags for a
// quick start: the full compiler, and the collector of kafka-server-start.
var BenchJVM = []string{"-Xms512m", "-Xmx512m", "-XX:TieredStopAtLevel=4", "-XX:-UseSerialGC", "-XX:+UseG1GC",
	"-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35",
	"-XX:-UseDynamicNumberOfCompilerThreads", // a thread that ends would take its CPU time along
	"-Djava.rmi.server.hostname=127.0.0.1"}   // where make bench reads its counters

// Native is a KRaft cluster of three brokers that are controllers, too. with
// gives what else each broker, 1 to 3, has in its configuration.
func Native(t *testing.T, name, what string, config map[string]string, with ...func(id int) []string) *Contestant {
	t.Helper()
	return NativeOn(t, make(Machines, 4), name, what, config, with...)
}

// NativeOn is Native with brokers on machines 1 to 3.
func NativeOn(t *testing.T, machines Machines, name, what string, config map[string]string, with ...func(id int) []string) *Contestant {
	t.Helper()
	return NativeOf(t, name, what, config, func(b *Broker) {
		b.Machine = machines[b.NodeID]
		for _, more := range with {
			b.Settings = append(b.Settings, more(b.NodeID)...)
		}
	})
}

// NativeOf is Native with brokers that prepare may change before they start.
func NativeOf(t *testing.T, name, what string, config map[string]string, prepare func(*Broker)) *Contestant {
	t.Helper()
	dir := filepath.Join(RunDir(t), name)
	var brokers []*Broker
	var voters []string
	for id := 1; id <= 3; id++ {
		b := NewBenchBroker(t, filepath.Join(dir, strconv.Itoa(id)), id)
		b.Settings = []string{"offsets.topic.replication.factor=3", "default.replication.factor=3", "min.insync.replicas=2", "broker.session.timeout.ms=9000"}
		prepare(b)
		brokers = append(brokers, b)
		voters = append(voters, fmt.Sprintf("%d@%s", id, b.Machine.Addr(b.ControllerPort)))
	}
	id := newClusterID()
	for _, b := range brokers {
		b.clusterID = id
		b.Settings = append(b.Settings, "controller.quorum.voters="+strings.Join(voters, ","))
	}
	StartBrokers(t, brokers...)
	k := &Contestant{Name: name, What: what, Config: config, Copies: 3, Natives: brokers}
	for _, b := range brokers {
		k.Seeds, k.Brokers = append(k.Seeds, b.Addr()), append(k.Brokers, b.Proc)
	}
	return k
}

func NewBenchBroker(t *testing.T, dir string, id int) *Broker {
	t.Helper()
	b := MakeBroker(t, dir, id)
	b.Tuning = BenchJVM
	return b
}

// StartBrokers starts brokers that need each other, and returns when each
// lists itself.
func StartBrokers(t *testing.T, brokers ...*Broker) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), BrokerReady)
	defer cancel()
	for _, b := range brokers {
		if err := b.Format(ctx); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range brokers {
		if err := b.Spawn(); err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range brokers {
		if err := b.waitReady(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

// Topic makes a topic with a leader for every partition.
func (k *Contestant) Topic(ctx context.Context, name string, partitions int) error {
	cl, err := kgo.NewClient(append(ClientOpts(k.Seeds), BrokerVersions())...)
	if err != nil {
		return err
	}
	defer cl.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 30_000
	rt := kmsg.NewCreateTopicsRequestTopic()
	rt.Topic, rt.NumPartitions, rt.ReplicationFactor = name, int32(partitions), k.Copies
	for key, value := range k.Config {
		rt.Configs = append(rt.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: new(value)})
	}
	req.Topics = append(req.Topics, rt)
	resp, err := req.RequestWith(ctx, cl)
	if err == nil && resp.Topics[0].ErrorCode != 0 {
		err = fmt.Errorf("%s", TopicError(resp.Topics))
	}
	if err != nil {
		return fmt.Errorf("%s: create %s: %w", k.Name, name, err)
	}
	return WaitUntil(ctx, 100*time.Millisecond, func(ctx context.Context) error {
		meta := kmsg.NewPtrMetadataRequest()
		mt := kmsg.NewMetadataRequestTopic()
		mt.Topic = new(name)
		meta.Topics = append(meta.Topics, mt)
		resp, err := meta.RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		if got := len(resp.Topics[0].Partitions); got != partitions {
			return fmt.Errorf("%d partitions so far", got)
		}

		var led []int32
		for _, p := range resp.Topics[0].Partitions {
			if p.Leader < 0 || p.ErrorCode != 0 {
				return fmt.Errorf("partition %d has no leader", p.Partition)
			}
			led = append(led, p.Partition)
		}

		starts, err := logStartsRequest(name, led).RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		return firstUnserved(starts)
	})
}

// Drop deletes a topic; a failure costs disk, and nothing else.
func (k *Contestant) Drop(ctx context.Context, name string) {
	_ = DeleteTopic(ctx, k.Seeds[0], name)
}

// Usage is what processes have used so far.
type Usage struct {
	CPU     float64 // seconds
	Written float64 // bytes given to the block device
	Peak    float64 // largest resident size, bytes
}

func Used(ps []*Process) (u Usage) {
	for _, p := range ps {
		u.CPU += CPUSeconds(p.PID)
		u.Written += procField(p.PID, "io", "write_bytes:")
		u.Peak = max(u.Peak, 1024*procField(p.PID, "status", "VmHWM:"))
	}
	return u
}

// CPUSeconds are a process's user and system time (proc(5), stat).
func CPUSeconds(pid int) float64 {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	_, after, _ := strings.Cut(string(raw), ") ")
	f := strings.Fields(after)
	if len(f) < 13 {
		return 0
	}
	user, _ := strconv.ParseFloat(f[11], 64)
	system, _ := strconv.ParseFloat(f[12], 64)
	return (user + system) / 100 // USER_HZ
}

func procField(pid int, file, name string) float64 {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(raw)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == name {
			v, _ := strconv.ParseFloat(f[1], 64)
			return v
		}
	}
	return 0
}
