//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	firstBroker = "kafka-1.example:9092" // the only address that the applications know
	survivor    = "kafka-2.example:9092"
	// pauseGoal is how much longer than the broker's restart a client should pause at most.
	pauseGoal = 10 * time.Second
)

// streamsGuarantees are the Streams applications; the first has the default.
var streamsGuarantees = map[string]string{"streams": "at_least_once", "streams-eos": "exactly_once_v2", "streams-group": "exactly_once_v2"}

// TestFromOneToThree is make one-to-three: it runs the commands of docs/start/from-one-to-three.md on
// three machines, while applications use the first one's broker. It stops the second machine during the move,
// and kills the first one afterwards.
// compat/README.md says what is real and what is stood in for. Pauses are printed, not judged.
//
// Environment: MOVE_MIB (1024) of old data, MOVE_ONLY, a regular expression on the applications'
// names, and MOVE_MINUTES (10) for a command or for the clients to come back.
func TestFromOneToThree(t *testing.T) {
	steps := guideSteps(t)
	python, err := harness.VirtualEnv(t.Context(), "python", "compat/python/requirements.txt")
	check(t, err)
	_, err = harness.AppJars()
	check(t, err)
	if os.Geteuid() != 0 {
		t.Fatal("the machines have users and mounts of their own, which needs root: sudo make one-to-three")
	}
	if !harness.InOwnNetwork(t) {
		return
	}
	m := &moveRun{t: t, dir: harness.RunDir(t), seeds: []string{firstBroker}}
	hosts := newHosts(t, m.dir, 3)
	first := hosts[hostName(1)]
	first.installKafka()
	first.run("systemctl start kafka")
	first.awaitBroker()
	m.furnish(streamsGuarantees)
	// A broker in service has been restarted, so its leader epochs are above 0. Clients remember them.
	first.run("systemctl restart kafka")
	first.awaitBroker()
	m.fill(harness.EnvInt(t, "MOVE_MIB", 1024))
	m.startApplications(python)
	m.goesOn("before the move")

	m.beforeJoin = func() { m.stopSecondWhileThirdIsMissing(hosts) }
	m.move(hosts, steps)
	first.run("sudo lockstep verify")

	first.kill()
	m.seeds = []string{survivor}
	m.goesOn("kill")
	m.judgeApplications()
	m.judgeStreams()
	m.judgeOldData()
}

// move runs the commands of the guide.
func (m *moveRun) move(hosts map[string]*host, steps []pageStep) {
	t, first := m.t, hosts[hostName(1)]
	stops := len(first.stopped)
	for i, step := range steps {
		if i == len(steps)-1 && m.beforeJoin != nil {
			m.beforeJoin()
		}

		before := len(first.stopped)
		for _, machine := range step.machines {
			for _, line := range step.lines {
				hosts[machine].run(line)
			}
		}
		if len(first.stopped) > before {
			m.restart = first.awaitBroker()
			m.goesOn("restart")
			if m.afterRestart != nil {
				m.afterRestart()
			}
		}
	}
	if n := len(first.stopped) - stops; n != 1 {
		t.Fatalf("the page restarts the broker %d times", n)
	}
	m.await("growth", leadersAreSpread)
	m.goesOn("growth")
}

// stopSecondWhileThirdIsMissing interrupts the page's last command when node 2 has copied everything and node 3 has not begun.
// The applications must go on without the second machine.
func (m *moveRun) stopSecondWhileThirdIsMissing(hosts map[string]*host) {
	first, second, third := hosts[hostName(1)], hosts[hostName(2)], hosts[hostName(3)]
	third.run("sudo systemctl stop lockstep")
	first.run("! sudo lockstep members set --wait 10s")
	first.run("until sudo lockstep members list | grep 'has copied everything, and waits for node 3'; do sleep 1; done")

	second.run("sudo systemctl stop lockstep-kafka lockstep")
	m.goesOn("second")

	second.run("sudo systemctl start lockstep-kafka lockstep")
	third.run("sudo systemctl start lockstep")
}

// leadersAreSpread waits for what makes a running client ask for Metadata. Until then it knows
// the first node alone, and cannot survive its loss.
func leadersAreSpread(ctx context.Context) error {
	for _, topic := range []string{"orders", "payments"} {
		md, err := harness.Metadata(ctx, firstBroker, topic)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(md.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader > 1 }) {
			return fmt.Errorf("no other node than the first leads a partition of %s", topic)
		}
	}
	return nil
}

// moveRun belongs to the test's goroutine.
type moveRun struct {
	t       *testing.T
	dir     string
	seeds   []string // for the test's own questions
	login   []string // the bootstrap address and the properties of a Java application that logs in
	old     map[string]map[string]storedRecord
	apps    []*ordinary
	feed    *steadyFeed // of the Streams applications
	restart time.Duration
	phases  []movePhase

	afterRestart func() // what the page leaves to the operator then
	beforeJoin   func() // runs before the page's last step
}

// movePhase ends when all applications are back at work.
type movePhase struct {
	name string
	end  time.Time
}

// furnish gives the first broker its topics, and those of some Streams applications.
func (m *moveRun) furnish(streams map[string]string) {
	t := m.t
	for _, o := range oldTopics {
		createAlone(t, firstBroker, o.name, o.partitions, o.config)
	}
	createAlone(t, firstBroker, "orders", orderPartitions, nil)
	createAlone(t, firstBroker, "payments", orderPartitions, nil)
	for app := range streams {
		for _, topic := range []string{"lines", "left", "right", "counts", "joined"} {
			createAlone(t, firstBroker, app+"-"+topic, streamsPartitions, nil)
		}
	}
}

// fill gives the first broker a past.
func (m *moveRun) fill(mib int) {
	t := m.t
	m.old = map[string]map[string]storedRecord{}
	for _, o := range oldTopics {
		keys, err := o.fill(t.Context(), firstBroker, mib)
		check(t, err)
		m.await("the records of "+o.name, func(ctx context.Context) (err error) {
			if m.old[o.name], err = o.read(ctx, firstBroker); err == nil && len(m.old[o.name]) != keys {
				err = fmt.Errorf("it shows %d of %d keys", len(m.old[o.name]), keys)
			}
			return err
		})
		t.Logf("%s: %d partitions, %d MiB", o.name, o.partitions, keys*oldRecordBytes>>20)
	}
}

// startOrdinary returns the names of those that need a feed.
func (m *moveRun) startOrdinary(python string, names ...string) (fed []string) {
	t, only := m.t, regexp.MustCompile(os.Getenv("MOVE_ONLY"))
	program := filepath.Join(m.dir, "ordinary")
	var err error
	if !slices.Equal(names, []string{"Java"}) {
		_, err = harness.RunTool(t.Context(), "go", "build", "-tags", "e2e", "-o", program, "./compat/ordinary")
		check(t, err)
	}
	for _, name := range names {
		if !only.MatchString(name) {
			continue
		}
		dir := filepath.Join(m.dir, name)
		check(t, os.Mkdir(dir, 0o755))
		o := &ordinary{runningApp: &runningApp{name: name, said: harness.NewLines()},
			roles: []string{"producer", "consumer", "transactions"}, events: map[string][]harness.OrdinaryEvent{}}
		switch name {
		case "Java":
			args := []string{m.seeds[0], name}
			if m.login != nil {
				args = []string{m.login[0], name, m.login[1]}
			}
			o.runningApp, err = startWith(harness.AppJars, dir, name, "compat/java/Ordinary.java", args...)
		case "librdkafka":
			o.proc, err = harness.StartProcess(name, harness.CommandTo(o.said, python, "-B", "compat/python/ordinary.py", m.seeds[0], name))
		case "franz-go", "sarama", "sarama-patient":
			o.proc, err = harness.StartProcess(name, harness.CommandTo(o.said, program, m.seeds[0], name))
			if name != "franz-go" {
				o.roles = o.roles[:2] // its defaults allow no transactions
			}
		default:
			t.Setenv("ROCKSDB_SHAREDLIB_DIR", dir) // a killed instance leaves that library behind
			o.runningApp, err = m.startStreams(name, dir)
			o.roles, fed = []string{"join"}, append(fed, name)
			m.watchJoin(o)
		}
		check(t, err)
		t.Cleanup(func() {
			check(t, errors.Join(o.proc.Kill9(), os.WriteFile(filepath.Join(dir, "said.txt"), []byte(o.said.Text()), 0o644)))
		})
		m.apps = append(m.apps, o)
	}
	if len(m.apps) == 0 {
		t.Fatalf("no application matches %q", only)
	}
	return fed
}

func (m *moveRun) startApplications(python string) {
	t, fed := m.t, m.startOrdinary(python, "Java", "librdkafka", "franz-go", "sarama", "sarama-patient", "streams", "streams-eos", "streams-group")
	var err error
	m.feed, err = startFeed(t.Context(), m.seeds, func(i int) (records []*kgo.Record) {
		for _, app := range fed {
			records = append(records, streamsInput(app, i)...)
		}
		return records
	}, kgo.UnknownTopicRetries(-1), kgo.AlwaysRetryEOF()) // it asks so often that it meets every moment of the restart
	check(t, err)
	t.Cleanup(func() { <-m.feed.done })
}

// watchJoin prints for a Streams application what comes out of its join.
func (m *moveRun) watchJoin(o *ordinary) {
	cl, err := kgo.NewClient(append(harness.ClientOpts(m.seeds), kgo.ConsumeTopics(o.name+"-joined"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	check(m.t, err)
	ctx, done := m.t.Context(), make(chan struct{})
	go func() {
		defer close(done)
		defer cl.Close()
		for ctx.Err() == nil {
			cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				fmt.Fprintln(o.said, time.Now().UnixMilli(), "join ok", string(r.Key), r.Partition, r.Offset)
			})
		}
	}()
	m.t.Cleanup(func() { <-done })
}

// await waits for ok. No application may end meanwhile.
func (m *moveRun) await(what string, ok func(context.Context) error) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Duration(harness.EnvInt(m.t, "MOVE_MINUTES", 10))*time.Minute)
	defer cancel()
	err := harness.WaitUntil(ctx, 500*time.Millisecond, func(ctx context.Context) error {
		for _, o := range m.apps {
			if o.proc.Exited() {
				m.t.Fatalf("%s: %v", what, o.stop(ctx))
			}
		}
		if m.feed != nil {
			select {
			case <-m.feed.done:
				if m.feed.err != nil {
					m.t.Fatalf("%s: the input of the Streams applications ended: %v", what, m.feed.err)
				}
			default:
			}
		}
		return ok(ctx)
	})
	if err != nil {
		m.t.Fatalf("%s: %v", what, err)
	}
}

// goesOn ends a phase. It returns when every client has used every partition, and every consumer
// has committed, since the call.
func (m *moveRun) goesOn(phase string) {
	m.t.Helper()
	// An answer that was under way proves nothing.
	since := time.Now().Add(time.Second)
	m.await(phase, func(context.Context) (idle error) {
		for _, o := range m.apps {
			idle = errors.Join(idle, o.busySince(since))
		}
		return idle
	})
	since = time.Now()
	for _, o := range m.apps {
		if slices.Contains(o.roles, "consumer") {
			m.await(phase, func(ctx context.Context) error { return o.commitsPast(ctx, m.seeds, since) })
		}
	}
	m.phases = append(m.phases, movePhase{phase, time.Now()})
	m.t.Logf("%s %s: all applications work", time.Now().Format(time.TimeOnly), phase)
}

// judgeApplications holds what the clients were told against the logs, and prints their pauses.
func (m *moveRun) judgeApplications() {
	told := map[string][]harness.OrdinaryEvent{}
	for _, o := range m.apps {
		told[o.name+" producer"], told[o.name+" consumer"] = o.with("producer", "ok"), o.with("consumer", "ok")
		told[o.name+" transactions"] = o.of("transactions")
	}
	// Open transactions of others hide what was committed behind them, until they end.
	m.goesOn("end")
	var orders orderLog
	var payments map[string]int
	m.await("the applications' topics", func(ctx context.Context) error {
		orders, payments = orderLog{}, map[string]int{}
		_, err := scanTopic(ctx, survivor, "orders", func(r *kgo.Record) { orders[r.Partition] = append(orders[r.Partition], string(r.Value)) })
		_, err2 := scanTopic(ctx, survivor, "payments", func(r *kgo.Record) { payments[string(r.Value)]++ })
		return errors.Join(err, err2)
	})
	goal := m.restart + pauseGoal
	table := fmt.Sprintf("the broker's restart took %.1f s, so the goal is %.1f s. Longest pauses in s:\n%-28s", m.restart.Seconds(), goal.Seconds(), "")
	judged := m.phases[1 : len(m.phases)-1]
	for _, phase := range judged {
		table += fmt.Sprintf(" %8s", phase.name)
	}
	for _, o := range m.apps {
		for _, role := range o.roles {
			who, summary, err := o.name+" "+role, "", error(nil)
			switch role {
			case "producer":
				summary, err = o.judgeProducer(told[who], &orders)
			case "consumer":
				summary, err = o.judgeConsumer(told[who], &orders)
			case "transactions":
				summary, err = o.judgeTransactions(told[who], payments)
			}
			if err != nil {
				m.t.Errorf("%s: %v", who, err)
			}
			table += fmt.Sprintf("\n%-28s", who)
			for i := range judged {
				table += fmt.Sprintf(" %8.1f", o.pause(role, m.phases[i].end, m.phases[i+1].end).Seconds())
			}
			if o.pause(role, m.phases[0].end, m.phases[1].end) > goal {
				summary = strings.TrimSpace("ABOVE THE GOAL  " + summary)
			}
			table += "  " + summary + o.errorsOf(role)
		}
	}
	m.t.Log(table)
}

// judgeStreams wants all input counted and joined; with exactly_once_v2, exactly once.
func (m *moveRun) judgeStreams() {
	sent, err := m.feed.stop()
	check(m.t, err)
	for _, o := range m.apps {
		wants := map[string]map[string]func([]fullRecord) error{
			"at_least_once":   {"-joined": joinedAtLeastOnce(sent), "-counts": countedAtLeastOnce(sent)},
			"exactly_once_v2": {"-joined": joinOf(sent), "-counts": countsOf(sent)},
		}[streamsGuarantees[o.name]]
		for topic, want := range wants {
			m.await(o.name+topic, func(ctx context.Context) error {
				var records []fullRecord
				_, err := scanTopic(ctx, survivor, o.name+topic, func(r *kgo.Record) { records = append(records, toFull(r)) })
				return errors.Join(err, want(records))
			})
			m.t.Logf("%s%s is right for %d inputs", o.name, topic, sent)
		}
	}
}

func joinedAtLeastOnce(pairs int) func([]fullRecord) error {
	return func(records []fullRecord) error {
		distinct := map[[2]string]fullRecord{}
		for _, r := range records {
			distinct[[2]string{r.key, r.id}] = r
		}
		return joinOf(pairs)(slices.Collect(maps.Values(distinct)))
	}
}

func countedAtLeastOnce(lines int) func([]fullRecord) error {
	return func(records []fullRecord) error {
		surplus := map[string]int{}
		for _, r := range records {
			surplus[r.key], _ = strconv.Atoi(r.id) // anything else counts as 0
		}
		for _, line := range streamsLines(0, lines) {
			for word := range strings.FieldsSeq(line[1]) {
				surplus[word]--
				if surplus[word] < 0 {
					return fmt.Errorf("%q was counted too seldom", word)
				}
			}
		}
		return nil
	}
}
