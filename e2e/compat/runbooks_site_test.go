//go:build e2e

package compat

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

const (
	siteKafka      = "/opt/kafka_2.13-4.3.1"
	siteLogDir     = "/var/lib/lockstep-kafka"
	sitePartitions = 6
	sitePatience   = 2 * time.Minute
)

// site is a cluster with a backup on kafka-1 to kafka-3, and the empty machine kafka-4. The operator's files are on kafka-1,
// which only the loss of all machines takes away.
type site struct {
	t     *testing.T // the test or subtest that is running
	dir   string
	hosts map[string]*host
	pages map[string][]*shownCommand
	acked map[recordPlace]string // the values of the topic orders
}

type recordPlace struct {
	partition int32
	offset    int64
}

// newSite returns nil in the process that has only started the test again in its own network.
func newSite(t *testing.T) *site {
	harness.Kafka(t)
	if os.Geteuid() != 0 {
		t.Fatal("the machines have users and mounts of their own, which needs root")
	}
	if !harness.InOwnNetwork(t) {
		return nil
	}

	s := &site{t: t, dir: harness.RunDir(t), acked: map[recordPlace]string{}}
	s.hosts = newHosts(t, s.dir, 4)
	for id := 1; id <= 4; id++ {
		s.mountDisks(id)
	}

	s.install("--set backup.to=/var/lib/backup", "systemctl enable --now lockstep-kafka lockstep")
	s.do(1, "lockstep status --wait 100s")
	createAlone(t, firstBroker, "orders", sitePartitions, nil)
	check(t, s.healed())
	return s
}

// install puts a new cluster on the empty machines kafka-1 to kafka-3, and then runs a command on each.
func (s *site) install(flags, then string) {
	// Kafka would keep a deleted topic's files for a minute.
	s.do(1, `make dist
		mv dist/*.deb .
		"$BINARY" init --new kafka-1.example kafka-2.example kafka-3.example `+flags+`
		printf '\nlog.segment.delete.delay.ms=1000\nlog.initial.task.delay.ms=1000\n' | tee -a lockstep-cluster/node-?/server.properties
		for n in 1 2 3; do scp -r lockstep-cluster/node-$n kafka-$n.example:; done
		for n in 2 3; do scp *.deb kafka-$n.example:; done`)

	var wg sync.WaitGroup
	errs := make([]error, 3)
	for i := range errs {
		wg.Go(func() {
			errs[i] = s.try(i+1, `apt install ./*.deb
				curl -fL `+siteKafka+`.tgz | tar -xz -C /opt
				lockstep init install node-? --kafka `+siteKafka+`
				rm -r node-?
				`+then)
		})
	}
	wg.Wait()
	check(s.t, errors.Join(errs...))
}

func (s *site) host(id int) *host { return s.hosts[hostName(id)] }

// mountDisks gives a machine the share for the backup, and a disk for its broker whose size can change.
func (s *site) mountDisks(id int) {
	s.do(id, `mkdir -p -m 1777 "$MACHINES/backup" /var/lib/backup
		mount --bind "$MACHINES/backup" /var/lib/backup
		mount -t tmpfs -o size=8g,mode=755 disk `+siteLogDir+`
		ln -s /usr/sbin/nft /usr/local/bin`)
}

func (s *site) output(h *host, line string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), sitePatience)
	defer cancel()

	var out bytes.Buffer
	err := h.shell(ctx, line, &out)
	return out.String(), err
}

// try logs nothing, because that would give a drill's fault away.
func (s *site) try(id int, line string) error {
	if out, err := s.output(s.host(id), line); err != nil {
		return fmt.Errorf("%s$ %s\n%s%w", hostName(id), line, out, err)
	}
	return nil
}

func (s *site) do(id int, line string) {
	s.t.Helper()
	check(s.t, s.try(id, line))
}

// replaceMachine puts an empty machine in the place of one.
func (s *site) replaceMachine(id int) {
	h := s.host(id)
	h.kill()

	old, err := os.MkdirTemp(s.dir, "lost-")
	check(s.t, err)
	check(s.t, os.Rename(h.dir, filepath.Join(old, h.name)))

	h.boot()
	s.mountDisks(id)
}

func (s *site) produce(records []*kgo.Record) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), sitePatience)
	defer cancel()

	cl, err := kgo.NewClient(append(harness.ClientOpts([]string{firstBroker}), kgo.UnknownTopicRetries(-1),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		return err
	}

	// Only this ends an idempotent producer's wait for a batch that it has sent.
	context.AfterFunc(ctx, cl.Close)
	return cl.ProduceSync(ctx, records...).FirstErr()
}

// order writes to every partition of orders, and remembers what was acknowledged.
func (s *site) order() error {
	records := make([]*kgo.Record, 100*sitePartitions)
	for i := range records {
		records[i] = &kgo.Record{Topic: "orders", Partition: int32(i % sitePartitions), Value: fmt.Appendf(nil, "order %d", len(s.acked)+i)}
	}
	if err := s.produce(records); err != nil {
		return fmt.Errorf("produce to orders: %w", err)
	}

	for _, r := range records {
		place := recordPlace{r.Partition, r.Offset}
		if s.acked[place] != "" {
			return fmt.Errorf("offset %d of orders/%d was acknowledged twice", r.Offset, r.Partition)
		}
		s.acked[place] = string(r.Value)
	}
	return nil
}

// healed wants a healthy cluster that survives a failure, takes records, and has every acknowledged one at its offset on
// every broker.
func (s *site) healed() error {
	if err := s.try(1, `set -o pipefail; lockstep status --wait 30s | tee /dev/stderr | grep 'tolerates 1 failure' >/dev/null`); err != nil {
		return err
	}
	if err := s.order(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(s.t.Context(), sitePatience)
	defer cancel()

	// A leader may move during the read.
	missing := maps.Clone(s.acked)
	err := harness.WaitUntil(ctx, 200*time.Millisecond, func(ctx context.Context) error {
		_, err := scanTopic(ctx, firstBroker, "orders", func(r *kgo.Record) {
			if place := (recordPlace{r.Partition, r.Offset}); missing[place] == string(r.Value) {
				delete(missing, place)
			}
		})
		return err
	})
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return fmt.Errorf("%d of %d acknowledged records are lost", len(missing), len(s.acked))
	}
	return s.try(1, "lockstep verify")
}
