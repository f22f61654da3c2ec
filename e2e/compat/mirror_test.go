//go:build e2e

package compat

import (
	"context"
	"errors"
	"path/filepath"
	"strconv"
	"strings"

	"lockstep/e2e/harness"
)

const mirrorHalf = 200 // records each way before the restart, and as many after it

// mirrorMaker copies a topic of a plain broker into the cluster, and one of the
// cluster to the plain broker.
func mirrorMaker(ctx context.Context, r *compatRun) (err error) {
	dist, err := harness.SharedDist()
	if err != nil {
		return err
	}
	plain := &harness.Broker{Dist: dist, Dir: filepath.Join(r.c.Dir, "plain"), NodeID: 1,
		Settings: []string{"auto.create.topics.enable=true", "num.partitions=2"}}
	for _, port := range []*int{&plain.Port, &plain.ControllerPort} {
		if *port, err = harness.TakePort(); err != nil {
			return err
		}
	}
	if err := errors.Join(plain.Format(ctx), plain.Start(ctx)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, plain.Proc.Kill9()) }()
	if err := harness.CreateLocalTopic(ctx, plain.Addr(), "orders", 2); err != nil {
		return err
	}
	if err := createConfigured(ctx, r.c.Node(1).KafkaAddr(), "invoices", 2); err != nil {
		return err
	}
	// As in Kafka's connect-mirror-maker.properties, for a broker that is alone.
	config := map[string]string{
		"clusters": "plain, lockstep", "plain.bootstrap.servers": plain.Addr(), "lockstep.bootstrap.servers": strings.Join(r.c.Bootstrap(), ","),
		"plain->lockstep.enabled": "true", "plain->lockstep.topics": "orders", "lockstep->plain.enabled": "true", "lockstep->plain.topics": "invoices",
	}
	for _, key := range []string{"", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.", "offset.storage.", "status.storage.", "config.storage."} {
		config[key+"replication.factor"] = "1"
	}
	file := filepath.Join(r.c.Dir, "mirror.properties")
	if err := writeProperties(file, config); err != nil {
		return err
	}
	for _, until := range []int{mirrorHalf, 2 * mirrorHalf} {
		if err := errors.Join(feedMirror(ctx, []string{plain.Addr()}, "orders", until), feedMirror(ctx, r.c.Bootstrap(), "invoices", until)); err != nil {
			return err
		}
		a, err := r.startJavaApp("MirrorMaker 2", "org.apache.kafka.connect.mirror.MirrorMaker", file)
		if err != nil {
			return err
		}
		err = a.until(ctx, func(ctx context.Context) error {
			back, err := readFull(ctx, plain.Addr(), "lockstep.invoices", 2)
			return errors.Join(err, mirrored(until)(back), r.holds(ctx, "plain.orders", 2, mirrored(until)))
		})
		if err := errors.Join(err, a.stop(ctx)); err != nil {
			return err
		}
	}
	return r.everywhere(ctx, "plain.orders", 2, mirrored(2*mirrorHalf))
}

// feedMirror produces the records from until-mirrorHalf on.
func feedMirror(ctx context.Context, bootstrap []string, topic string, until int) error {
	var pairs [][2]string
	for i := until - mirrorHalf; i < until; i++ {
		pairs = append(pairs, [2]string{strconv.Itoa(i), "value " + strconv.Itoa(i)})
	}
	return feed(ctx, bootstrap, topic, pairs...)
}

// mirrored is what comes out for so many records that went in.
func mirrored(count int) func([]fullRecord) error { return cameOutOnce(count, "%[1]d=value %[1]d") }
