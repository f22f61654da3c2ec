//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// TestCompat runs every client against every feature through the proxies of
// three real brokers, looks for itself whether it worked, and makes the table
// of docs/reference/compat.md. A feature that does not work must be a known gap, and a
// known gap that works must be taken off the list.
//
// Environment: COMPAT_QUICK=1 (the features of the quick form), COMPAT_ONLY (a
// regular expression on "client/feature"), COMPAT_KARAPACE (a virtual environment
// with that schema registry), COMPAT_KAFDROP (the jar of that web UI), COMPAT_TABLE
// (a file for the table, written by a complete run only, whatever its outcome).
func TestCompat(t *testing.T) {
	quick, only := os.Getenv("COMPAT_QUICK") == "1", regexp.MustCompile(os.Getenv("COMPAT_ONLY"))
	begin := time.Now()
	dir := harness.RunDir(t)
	clients := setUpClients(t, dir)
	t.Logf("%d clients ready after %s", len(clients), time.Since(begin).Round(time.Second))
	c := harness.NewCluster(t)
	shared, err := produceShared(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}

	table := newCompatTable(clients, compatFeatures)
	tools := newCompatTable([]*compatClient{{name: "Apache Kafka", version: harness.Kafka(t).Version}}, compatTools)
	through := []*compatClient{{name: "through", version: "Lockstep"}}
	apps := newCompatTable(through, compatApps)
	var runs []*compatRun
	for _, cl := range clients {
		r := &compatRun{c: c, cl: cl, s: &session{cl: cl}, shared: shared}
		t.Cleanup(func() {
			if err := r.s.close(); err != nil {
				t.Error(err)
			}
		})
		runs = append(runs, r)
	}
	wanted := func(cl *compatClient, f *compatFeature) bool {
		id := cl.id() + "/" + f.name
		return (f.quick || !quick) && only.MatchString(id) && inSlice(t, id)
	}
	// What kills nodes runs alone; the rest waits most of its time, so three
	// clients share the machine.
	var wg sync.WaitGroup
	slots := make(chan struct{}, 3)
	for _, r := range runs {
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			for _, f := range compatFeatures {
				if wanted(r.cl, f) && !f.kills {
					r.one(t, table, f)
				}
			}
		})
	}
	for _, ct := range []*compatTable{tools, apps} {
		wg.Go(func() {
			r := &compatRun{c: c, cl: ct.clients[0], shared: shared}
			for _, f := range ct.features {
				if wanted(r.cl, f) && !f.kills {
					r.one(t, ct, f)
				}
			}
		})
	}
	wg.Wait()
	for some := range slices.Chunk(runs, 3) {
		throughAKill(t, c, table, 1, some, wanted) // the home of the catalog's leader, which coordinates
	}
	for _, f := range compatApps {
		if r := (&compatRun{c: c, cl: through[0]}); f.kills && wanted(r.cl, f) {
			r.one(t, apps, f)
		}
	}
	said := table.count() + ", in " + time.Since(begin).Round(time.Second).String()
	for _, ct := range []*compatTable{table, tools, apps} {
		ct.judge(t)
		said += "\n" + ct.markdown()
	}
	t.Log(said)
	if path := os.Getenv("COMPAT_TABLE"); path != "" && !quick && os.Getenv("COMPAT_ONLY")+os.Getenv("E2E_SLICE") == "" {
		_, oldClients, _ := harness.CutSection(t, path, harness.OldClientsHeading)
		check(t, os.WriteFile(path, []byte(compatDocument(table, tools, apps, oldClients)), 0o644))
	}
}

// compatRun is one client's way through the features; it belongs to one
// goroutine at a time.
type compatRun struct {
	c      *harness.Cluster
	cl     *compatClient
	s      *session
	shared []fullRecord  // what stands in sharedTopic
	ticket *compatTicket // of the kill that a feature waits for
}

// compatFeature is one row of the table. run returns nil when it worked, by the
// brokers' own word; errClientCannot when the client has no such thing.
type compatFeature struct {
	name  string
	quick bool
	kills bool // takes a node away for a while
	group bool // with kills: about a group, not about a partition
	// install gets what it runs, once for all features that need the same. That
	// may take longer than the feature itself, and has a time limit of its own.
	install func() error
	run     func(ctx context.Context, r *compatRun) error
}

func (r *compatRun) one(t *testing.T, table *compatTable, f *compatFeature) {
	var err error
	if f.install != nil {
		err = f.install()
	}
	begin := time.Now()
	if err == nil {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		err = f.run(ctx, r)
	}
	table.set(r.cl, f, err)
	said := "works"
	if err != nil {
		said = "fails: " + err.Error()
	}
	if errors.Is(err, errClientCannot) || errors.Is(err, errNotRun) {
		said = err.Error()
	}
	t.Logf("%s, %s (%s): %s", r.cl.id(), f.name, time.Since(begin).Round(100*time.Millisecond), said)
}

// topic is a name of this client's own.
func (r *compatRun) topic(what string) string {
	return strings.ReplaceAll(r.cl.name, " ", "") + "." + strings.SplitN(r.cl.version, " ", 2)[0] + "." + what
}

// withTopic has a topic created by other means than the client's.
func (r *compatRun) withTopic(ctx context.Context, what string, partitions int32, config ...string) (string, error) {
	topic := r.topic(what)
	if err := createConfigured(ctx, r.c.Node(1).KafkaAddr(), topic, partitions, config...); err != nil {
		return "", err
	}
	return topic, r.led(ctx, topic, partitions)
}

// led returns when every proxy announces leaders for exactly these partitions.
func (r *compatRun) led(ctx context.Context, topic string, partitions int32) error {
	return soon(ctx, 30*time.Second, func(ctx context.Context) error {
		for _, n := range r.c.Nodes {
			if _, err := harness.PartitionLeaders(ctx, n, topic, partitions); err != nil {
				return err
			}
		}
		return nil
	})
}

// inSlice says whether the case with that name is to run. E2E_SLICE=2of4 divides the cases of a
// long test among four runs, and asks for the second.
func inSlice(t *testing.T, name string) bool {
	t.Helper()
	var i, n uint32
	s := harness.EnvOr("E2E_SLICE", "1of1")
	if _, err := fmt.Sscanf(s, "%dof%d", &i, &n); err != nil || i < 1 || i > n {
		t.Errorf("E2E_SLICE=%q: want a slice such as 2of4", s)
		return false
	}
	return crc32.ChecksumIEEE([]byte(name))%n == i-1
}
