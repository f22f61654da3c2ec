package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/internal/admin"
	"lockstep/internal/cluster/status"
	"lockstep/internal/demo/child"
	"lockstep/internal/demo/embedded"
	"lockstep/internal/node"
	"lockstep/internal/sys/progress"
)

const (
	demoReadyTimeout = 60 * time.Second
	demoAskEvery     = 100 * time.Millisecond
	brokerStart      = 20 * time.Second
	logTail          = 2 << 10

	brokerStopTimeout = 10 * time.Second
	// nodeStopTimeout is longer than serve takes to stop.
	nodeStopTimeout = 2*node.StopTimeout + 5*time.Second
)

var errDemoNotReady = errors.New("the demo is not ready")

// demoProcess is a node or a broker of the demo.
type demoProcess struct {
	*child.Process
	name  string
	log   string
	again string // the command that starts it again
}

// demo is a running demo. One goroutine owns it and executes the requests of the control port.
type demo struct {
	cfg           Config
	out           io.Writer
	self          string // this program
	nodes         []demoNode
	brokers       []demoProcess // by node; a witness is the last, and has none
	nodeProcesses []demoProcess // by node
	control       *demoControl

	killed map[int]bool     // ids of processes that a request killed
	ended  chan demoProcess // processes that ended
	quit   chan struct{}    // closed by stop
}

// Run starts the demo and stops it when ctx ends. If ready is given, Run calls it
// once the demo is ready, and stops the demo when ready returns.
func Run(ctx context.Context, cfg Config, out io.Writer, ready func(context.Context) error) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := os.MkdirAll(cfg.Dir, 0o750); err != nil {
		return fmt.Errorf("make --data-dir: %w", err)
	}
	if err := cfg.checkAlone(ctx); err != nil {
		return err
	}
	own, err := cfg.internalPorts()
	if err != nil {
		return err
	}
	if err := cfg.awaitPorts(ctx, own, out); err != nil {
		if ctx.Err() != nil {
			return nil // Ctrl-C: nothing was started
		}
		return err
	}
	d := &demo{cfg: cfg, out: out, killed: make(map[int]bool), ended: make(chan demoProcess), quit: make(chan struct{})}
	if d.self, err = os.Executable(); err != nil {
		return fmt.Errorf("find this program: %w", err)
	}
	for i := range Nodes {
		d.nodes = append(d.nodes, cfg.node(i, own))
	}
	defer func() {
		err = errors.Join(err, d.stop())
		if err == nil {
			d.say("stopped; the data stays in %s", cfg.Dir)
		}
	}()
	if err := d.start(ctx); err != nil {
		if ctx.Err() != nil {
			d.say("stopping")
			return nil
		}
		return err
	}
	if ready == nil {
		d.hints()
		d.serve(ctx)
		d.say("stopping")
		return nil
	}
	result := make(chan error, 1)
	go func() {
		defer cancel() // ends serve
		result <- ready(ctx)
	}()
	d.serve(ctx)
	return <-result
}

func (d *demo) say(format string, args ...any) { fmt.Fprintf(d.out, format+"\n", args...) }

// start returns when the demo can serve clients.
func (d *demo) start(ctx context.Context) error {
	began := time.Now()
	what := "three nodes with embedded brokers"
	if d.cfg.Witness {
		what = "two nodes with embedded brokers and a witness"
	}
	d.say("%s, data and logs in %s", what, d.cfg.Dir)
	for i := range d.nodes {
		if err := d.nodes[i].writeConfig(d.nodes); err != nil {
			return fmt.Errorf("write the configuration of node %d: %w", i+1, err)
		}
	}
	var err error
	if d.control, err = openDemoControl(d.cfg.Dir); err != nil {
		return err
	}
	d.brokers = make([]demoProcess, d.cfg.brokers())
	d.nodeProcesses = make([]demoProcess, len(d.nodes))
	for i := range d.brokers {
		if err := d.startBroker(ctx, i); err != nil {
			return err
		}
	}
	for i := range d.nodes {
		if err := d.startNode(i); err != nil {
			return err
		}
	}
	for i, n := range d.nodes {
		if n.witness {
			d.say("  node %d   %-*s  admin %s  pid %d", n.id, len("kafka "+d.nodes[0].kafka), "witness", n.admin, d.nodeProcesses[i].PID())
			continue
		}
		d.say("  node %d   kafka %s  admin %s  pid %-7d  broker %s pid %d", n.id, n.kafka, n.admin,
			d.nodeProcesses[i].PID(), n.broker, d.brokers[i].PID())
	}
	d.say("waiting for leaders")
	bar := progress.Start(d.out, "demo")
	err = d.awaitReady(ctx, bar)
	bar.Done()
	if err != nil {
		return err
	}
	var kafka []string
	for _, n := range d.nodes[:len(d.brokers)] {
		kafka = append(kafka, n.kafka)
	}
	d.say("ready after %.1f s: Kafka on %s", time.Since(began).Seconds(), strings.Join(kafka, ", "))
	return nil
}

func (d *demo) startBroker(ctx context.Context, i int) error {
	n := &d.nodes[i]
	log, err := openLog(n.brokerLog)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own descriptor
	ctx, cancel := context.WithTimeout(ctx, brokerStart)
	defer cancel()
	args := []string{"embedded-broker", "--listen", n.broker, "--data-dir", n.brokerDir}
	name := fmt.Sprintf("the broker of node %d", n.id)
	cmd := exec.Command(d.self, append(args, "--with-parent")...)
	cmd.Stderr = log
	p, _, err := embedded.StartChild(ctx, cmd)
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", name, err, endOfLog(n.brokerLog))
	}
	d.brokers[i] = demoProcess{Process: p, name: name, log: n.brokerLog, again: command(args...)}
	go d.watch(d.brokers[i])
	return nil
}

func (d *demo) startNode(i int) error {
	n := &d.nodes[i]
	log, err := openLog(n.log)
	if err != nil {
		return err
	}
	defer log.Close() // the child has its own descriptor
	cmd := exec.Command(d.self, "serve", "--config", n.config)
	cmd.Env = demoEnv()
	cmd.Stdout = log
	cmd.Stderr = log
	p, err := child.Start(cmd)
	if err != nil {
		return fmt.Errorf("node %d: %w", n.id, err)
	}
	d.nodeProcesses[i] = demoProcess{Process: p, name: fmt.Sprintf("node %d", n.id), log: n.log,
		again: command("serve", "--config", n.config)}
	go d.watch(d.nodeProcesses[i])
	return nil
}

func openLog(name string) (*os.File, error) {
	log, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o640)
	if err != nil {
		return nil, fmt.Errorf("open log file: %w", err)
	}
	return log, nil
}

// demoEnv returns the environment without settings that are meant for a real node.
func demoEnv() []string {
	return slices.DeleteFunc(os.Environ(), func(kv string) bool {
		return strings.HasPrefix(kv, "LOCKSTEP_") || strings.HasPrefix(kv, "NOTIFY_SOCKET=")
	})
}

// watch sends a process to ended when it has ended. It returns at the latest when stop has
// ended the process.
func (d *demo) watch(p demoProcess) {
	<-p.Done()
	select {
	case d.ended <- p:
	case <-d.quit:
	}
}

// awaitReady asks the nodes until all can serve clients and each with a broker leads a group.
func (d *demo) awaitReady(ctx context.Context, bar *progress.Bar) error {
	ctx, cancel := context.WithTimeout(ctx, demoReadyTimeout)
	defer cancel()
	client := admin.NewClient(nil)
	defer client.Close()
	tick := time.Tick(demoAskEvery)
	for {
		why := notReady(ctx, client, d.members())
		if why == nil {
			return nil
		}
		bar.Set(0, 0, why.Error())
		select {
		case <-tick:
		case p := <-d.ended:
			return fmt.Errorf("%w: %s ended: %s\n%s", errDemoNotReady, p.name, p.ExitStatus(), endOfLog(p.log))
		case <-ctx.Done():
			return fmt.Errorf("%w after %s: %w; see the logs in %s", errDemoNotReady, demoReadyTimeout, why,
				filepath.Join(d.cfg.Dir, "node*"))
		}
	}
}

// notReady returns why the first of the nodes cannot serve clients yet, nil if all can.
func notReady(ctx context.Context, client *admin.Client, nodes []demoMember) error {
	for _, n := range nodes {
		if err := notServing(ctx, client, n, len(withBrokers(nodes))); err != nil {
			return fmt.Errorf("node %d: %w", n.ID, err)
		}
	}
	return nil
}

// notServing returns why a node of the demo cannot serve clients yet.
func notServing(ctx context.Context, client *admin.Client, n demoMember, brokers int) error {
	st, _, err := client.Status(ctx, n.Admin)
	if err != nil {
		return err
	}
	if err := spreadAndHealthy(&st, brokers); err != nil || n.Witness {
		return err
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", n.Kafka)
	if err != nil {
		return err
	}
	return conn.Close()
}

func spreadAndHealthy(st *status.Cluster, brokers int) error {
	if !st.Healthy {
		return errors.New(strings.Join(st.Problems(), "; "))
	}
	leaders := make(map[int32]bool)
	for _, g := range st.Groups {
		leaders[g.Leader] = true
	}
	if len(leaders) < min(brokers, len(st.Groups)) {
		return errors.New("the Raft leaders are not yet spread over the nodes")
	}
	return nil
}

// serve reports processes that end, and executes the requests of the control port, until
// ctx ends. It restarts nothing by itself: an operator who kills a process wants to see
// the effect.
func (d *demo) serve(ctx context.Context) {
	for {
		select {
		case p := <-d.ended:
			again := "; start it again with: " + p.again
			if d.killed[p.PID()] { // the drill starts it again
				again = ""
			}
			d.say("%s (pid %d) ended: %s%s", p.name, p.PID(), p.ExitStatus(), again)
		case req := <-d.control.requests:
			req.response <- d.do(ctx, req)
		case <-ctx.Done():
			return
		}
	}
}

// stop stops the nodes, then the brokers, and returns when all have ended.
func (d *demo) stop() error {
	if d.control != nil {
		d.control.close()
	}
	close(d.quit)
	return errors.Join(stopAll(d.nodeProcesses, nodeStopTimeout), stopAll(d.brokers, brokerStopTimeout))
}

// stopAll stops the processes that run.
func stopAll(processes []demoProcess, timeout time.Duration) error {
	var wg sync.WaitGroup
	errs := make([]error, len(processes))
	for i, p := range processes {
		if p.Process == nil || p.Ended() {
			continue
		}
		wg.Go(func() {
			if err := p.Stop(timeout); err != nil {
				errs[i] = fmt.Errorf("%s did not stop cleanly: %w; see %s", p.name, err, p.log)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
