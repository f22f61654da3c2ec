//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/shares"
)

// shareFeature has the client take seven records at a time, so that it reads batches that were cut.
func shareFeature(ctx context.Context, r *compatRun) error {
	if !r.cl.knowsConsumerProtocol() || r.cl.name == "Java client" && r.cl.version < "4" {
		return fmt.Errorf("%w: it has no share consumer", errClientCannot)
	}
	group := r.topic("queue")
	if err := shares.Configure(ctx, r.c.Node(2).KafkaAddr(), group, "share.auto.offset.reset", "earliest"); err != nil {
		return err
	}
	events, err := r.s.do(ctx, featureTime, "share", r.bootstrap(), "topic="+sharedTopic, "group="+group, "count="+strconv.Itoa(len(r.shared)))
	if err != nil {
		return err
	}
	return errors.Join(checkConsumed(r.cl, events, r.shared), r.queueHas(ctx, group, 3, 0))
}

// queueHas waits until a share group has so many partitions, and this lag in all of them together.
func (r *compatRun) queueHas(ctx context.Context, group string, partitions int, want int64) error {
	return soon(ctx, 15*time.Second, func(ctx context.Context) error {
		addr, err := shares.Coordinator(ctx, r.c.Node(1).KafkaAddr(), group)
		if err != nil {
			return err
		}
		all, err := shares.Positions(ctx, addr, group)
		lag := int64(0)
		for _, p := range all {
			lag += p.Lag
		}
		if err == nil && (len(all) != partitions || lag != want) {
			err = fmt.Errorf("the share group is at %v, want a lag of %d in %d partitions", all, want, partitions)
		}
		return err
	})
}

// prints runs a tool, whose output must match a pattern.
func (r *compatRun) prints(ctx context.Context, pattern, class, args string) error {
	out, err := r.tool(ctx, "", class, strings.Fields(args)...)
	if err == nil && !regexp.MustCompile(pattern).MatchString(out) {
		err = fmt.Errorf("%s is not in its output: %s", pattern, out)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", args, err)
	}
	return nil
}

const consoleShareClass = "org.apache.kafka.tools.consumer.ConsoleShareConsumer"

func consoleShareConsumer(ctx context.Context, r *compatRun) error {
	const configs, of = "kafka.admin.ConfigCommand", "--entity-type groups --entity-name tools.queue "
	if err := errors.Join(r.prints(ctx, "Completed", configs, of+"--alter --add-config share.auto.offset.reset=by_duration:PT2H"),
		r.prints(ctx, "share.auto.offset.reset=by_duration:PT2H", configs, of+"--describe")); err != nil {
		return err
	}
	out, err := r.tool(ctx, "", consoleShareClass, "--topic", sharedTopic, "--group", "tools.queue", "--max-messages", fmt.Sprint(len(r.shared)), "--timeout-ms", "60000")
	for _, record := range r.shared {
		if n := strings.Count(out, record.id+"."); err == nil && n != 1 {
			err = fmt.Errorf("it printed %s %d times", record.id, n)
		}
	}
	return errors.Join(err, r.queueHas(ctx, "tools.queue", 3, 0))
}

func shareGroupsTool(ctx context.Context, r *compatRun) error {
	const class, group, of = "org.apache.kafka.tools.consumer.group.ShareGroupCommand", "tools.shares", " --group tools.shares"
	member, err := startWith(harness.SharedDist, r.c.Dir, "the member", consoleShareClass, "--bootstrap-server", r.c.Bootstrap()[0], "--topic", sharedTopic, "--group", group)
	if err != nil {
		return err
	}
	return errors.Join(member.until(ctx, func(ctx context.Context) error { return r.queueHas(ctx, group, 3, 0) }),
		r.prints(ctx, group+` +Stable`, class, "--list --state"),
		r.prints(ctx, `Stable +1`, class, "--describe --state"+of),
		r.prints(ctx, sharedTopic+`:0,1,2`, class, "--describe --members"+of),
		member.stop(ctx),
		r.prints(ctx, sharedTopic+` +2 +0`, class, "--reset-offsets --to-earliest --execute --topic "+sharedTopic+of),
		r.queueHas(ctx, group, 3, int64(len(r.shared))),
		r.prints(ctx, sharedTopic+` +2 +0 +300`, class, "--describe"+of),
		r.prints(ctx, "Successful", class, "--delete-offsets --topic "+sharedTopic+of),
		r.queueHas(ctx, group, 0, 0),
		r.prints(ctx, "was successful", class, "--delete"+of))
}

func featuresTool(ctx context.Context, r *compatRun) error {
	return r.prints(ctx, `metadata.version.*FinalizedVersionLevel: \d\.\d.*\n.*share.version.*FinalizedVersionLevel: 2`, "org.apache.kafka.tools.FeatureCommand", "describe")
}

// springShares has a share listener copy a topic.
func springShares(ctx context.Context, r *compatRun) error {
	const app, partitions, half = "spring-queue", 3, 50
	via := r.c.Node(1).KafkaAddr()
	if err := errors.Join(createConfigured(ctx, via, app+"-in", partitions), createConfigured(ctx, via, app+"-out", partitions),
		shares.Configure(ctx, via, app, "share.auto.offset.reset", "earliest")); err != nil {
		return err
	}
	for _, until := range []int{half, 2 * half} {
		if err := feed(ctx, r.c.Bootstrap(), app+"-in", numbered(until-half, until)...); err != nil {
			return err
		}
		a, err := startWith(springJars, filepath.Join(r.c.Dir, app), "Spring", "compat/apps/spring/SpringQueue.java", strings.Join(r.c.Bootstrap(), ","), app)
		if err != nil {
			return err
		}
		err = a.until(ctx, func(ctx context.Context) error {
			return errors.Join(r.queueHas(ctx, app, partitions, 0), r.holds(ctx, app+"-out", partitions, cameOutOnce(until, "%[1]d=v%[1]d")))
		})
		if err := errors.Join(err, a.stop(ctx)); err != nil {
			return err
		}
	}
	return nil
}
