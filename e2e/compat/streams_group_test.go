//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// TestStreamsGroupThroughKills is TestStreamsThroughKills for three instances with group.protocol=streams and one
// standby. After each kill, interactive queries must find their host. Then kafka-streams-groups.sh looks at the group.
//
// Environment: E2E_KILLS (10).
func TestStreamsGroupThroughKills(t *testing.T) {
	c := harness.NewClusterWith(t, harness.ClusterOpts{Prepare: func(_ *testing.T, n *harness.Node) {
		n.Broker.Settings = append(n.Broker.Settings, "group.streams.min.session.timeout.ms=10000", "group.streams.session.timeout.ms=10000",
			"group.streams.min.heartbeat.interval.ms=1000", "group.streams.heartbeat.interval.ms=1000")
	}})
	hosts := []string{harness.Loopback(harness.FreePort(t)), harness.Loopback(harness.FreePort(t)), harness.Loopback(harness.FreePort(t))}
	s := &killedStreams{t: t, c: c, apps: make([]*runningApp, len(hosts)), repartition: "counts-repartition",
		configs: func(i int) []string { return []string{"group.protocol=streams", "application.server=" + hosts[i]} }}
	s.must(shares.Configure(t.Context(), c.Node(1).KafkaAddr(), killedApp, "streams.num.standby.replicas", "1"))
	sent := s.throughKills(harness.EnvInt(t, "E2E_KILLS", 10), func() { s.until(func(ctx context.Context) error { return findHosts(ctx, hosts) }) })

	const class, of = "org.apache.kafka.tools.streams.StreamsGroupCommand", " --group " + killedApp
	ctx, r := t.Context(), &compatRun{c: c}
	s.must(errors.Join(r.prints(ctx, killedApp+` +Stable`, class, "--list --state"),
		r.prints(ctx, `(?s)ACTIVE: .*STANDBY: `, class, "--describe --members"+of),
		r.prints(ctx, killedApp+`-left +3 +\d+`, class, "--describe --offsets"+of))) // it shows those of active tasks
	s.finish(sent)
	s.must(errors.Join(r.prints(ctx, killedApp+`-left +3 +0`, class, "--reset-offsets --to-earliest --execute --input-topic "+killedApp+"-left"+of),
		r.prints(ctx, "Successful", class, "--delete-offsets --input-topic "+killedApp+"-left"+of),
		r.prints(ctx, `(?s)was successful.*internal topics.*was successful`, class, "--delete --delete-all-internal-topics"+of)))
	c.Verify()
	c.Trusted(ctx)
}

// findHosts asks every instance who has the count of each word, and that one for the count.
func findHosts(ctx context.Context, hosts []string) error {
	type answer struct {
		Active   string   `json:"active"`
		Standbys []string `json:"standbys"`
		Count    int      `json:"count"`
	}
	for _, line := range streamsLines(0, 5) {
		for word := range strings.FieldsSeq(line[1]) {
			for _, host := range hosts {
				var named, owner answer
				if err := callJSON(ctx, http.MethodGet, "http://"+host+"/"+word, nil, &named); err != nil {
					return err
				}
				if !slices.Contains(hosts, named.Active) || len(named.Standbys) != 1 || named.Standbys[0] == named.Active {
					return fmt.Errorf("%s says of %q: %+v", host, word, named)
				}
				if err := callJSON(ctx, http.MethodGet, "http://"+named.Active+"/"+word, nil, &owner); err != nil || owner.Count == 0 {
					return errors.Join(err, fmt.Errorf("%s names %s for %q, which says %+v", host, named.Active, word, owner))
				}
			}
		}
	}
	return nil
}

// startStreams starts one of streamsGuarantees.
func (m *moveRun) startStreams(name, dir string) (*runningApp, error) {
	args := []string{m.seeds[0], name, streamsGuarantees[name], dir}
	if name == "streams-group" {
		args = append(args, "group.protocol=streams")
	}
	return startWith(harness.AppJars, dir, name, "compat/apps/StreamsApp.java", args...)
}
