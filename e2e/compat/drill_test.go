//go:build e2e

package compat

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lockstep/e2e/harness"
)

var drillFaults = []func(*site){(*site).cutLink, (*site).loseDataDir, (*site).fillDisks, (*site).loseBrokersDisk, (*site).loseMajority}

// drillRequest is one call of the script drill.
type drillRequest struct {
	ctx        context.Context
	verb, text string
	out        io.Writer
	done       chan struct{}
}

// TestDrill is make drill: it breaks the cluster of TestRunbooks in one way after the other, and a person heals it through
// the script drill. It prints nothing of the causes.
//
// Environment: DRILL_FAULT (1), the fault to begin with, and DRILL_DIR (data/drill) for the socket. DRILL_RUN is a shell
// command that takes the person's place, and decides the result.
func TestDrill(t *testing.T) {
	first := harness.EnvInt(t, "DRILL_FAULT", 1)
	if first > len(drillFaults) {
		t.Fatalf("there are %d faults", len(drillFaults))
	}

	s := newSite(t)
	if s == nil {
		return
	}

	ctx, cancel := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer cancel()

	requests := listenForDrill(t)
	d := &drill{site: s, fault: first}
	d.begin(os.Stdout)

	if command := strings.TrimSpace(os.Getenv("DRILL_RUN")); command != "" {
		d.serveScript(command, requests)
		return
	}
	for !d.over {
		select {
		case r := <-requests:
			d.serve(r)
		case <-ctx.Done():
			return
		}
	}
}

// listenForDrill passes the requests to the test's goroutine, which owns the machines.
func listenForDrill(t *testing.T) <-chan drillRequest {
	// Whoever reaches the socket runs commands as root.
	dir := harness.EnvOr("DRILL_DIR", "../data/drill")
	check(t, os.MkdirAll(dir, 0o755))
	socket := filepath.Join(dir, "socket")
	_ = os.Remove(socket) // a killed drill leaves it behind

	mask := syscall.Umask(0o077)
	ln, err := net.Listen("unix", socket)
	syscall.Umask(mask)
	check(t, err)

	requests := make(chan drillRequest)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, call *http.Request) {
		text, err := io.ReadAll(call.Body)
		if err != nil {
			return
		}

		r := drillRequest{call.Context(), strings.TrimPrefix(call.URL.Path, "/"), string(text), flushingWriter{w}, make(chan struct{})}
		select {
		case requests <- r:
			<-r.done
		case <-t.Context().Done():
		}
	})}
	go func() { _ = server.Serve(ln) }() // it ends with Shutdown
	t.Cleanup(func() { check(t, server.Shutdown(context.Background())) })
	return requests
}

type flushingWriter struct{ http.ResponseWriter }

func (w flushingWriter) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	if err != nil {
		return n, err
	}
	return n, http.NewResponseController(w.ResponseWriter).Flush()
}

type drill struct {
	*site
	fault int // from 1 up
	over  bool
}

func (d *drill) begin(out io.Writer) {
	drillFaults[d.fault-1](d.site)
	fmt.Fprintf(out, "fault %d of %d has happened. Heal the cluster, and then run: drill check\n", d.fault, len(drillFaults))
}

func (d *drill) serveScript(command string, requests <-chan drillRequest) {
	cmd := harness.CommandTo(os.Stdout, "bash", "-ec", command)
	cmd.Dir = ".."
	p, err := harness.StartProcess("DRILL_RUN", cmd)
	check(d.t, err)

	for {
		select {
		case r := <-requests:
			d.serve(r)
		case <-p.Done:
			check(d.t, p.Err)
			return
		}
	}
}

func (d *drill) serve(r drillRequest) {
	defer close(r.done)
	d.t.Logf("fault %d: %s %s", d.fault, r.verb, r.text)

	switch h := d.hosts[r.verb]; {
	case h != nil:
		ctx, cancel := context.WithTimeout(r.ctx, sitePatience)
		defer cancel()
		if err := h.shell(ctx, "set +e; PATH=$PATH:"+siteKafka+"/bin; "+r.text, r.out); err != nil {
			fmt.Fprintf(r.out, "[%v]\n", err)
		}
	case r.verb == "new":
		d.newMachine(r)
	case r.verb == "check":
		d.judge(r.out)
	case r.verb == "end":
		d.over = true
	default:
		fmt.Fprintf(r.out, "%q is unknown: run drill without arguments\n", r.verb)
	}
}

func (d *drill) newMachine(r drillRequest) {
	for id := 2; id <= len(d.hosts); id++ {
		if r.text == hostName(id) {
			d.replaceMachine(id)
			fmt.Fprintln(r.out, r.text, "is an empty machine")
			return
		}
	}
	fmt.Fprintln(r.out, "name kafka-2, kafka-3 or kafka-4")
}

func (d *drill) judge(out io.Writer) {
	out = io.MultiWriter(os.Stdout, out)
	for id := 1; id <= 3; id++ {
		if h := d.host(id); !h.runs("lockstep") || !h.runs("lockstep-kafka") {
			fmt.Fprintf(out, "fault %d is NOT healed: kafka-1 to kafka-3 must each run a node and a broker\n", d.fault)
			return
		}
	}
	if err := d.healed(); err != nil {
		fmt.Fprintf(out, "fault %d is NOT healed: %v\n", d.fault, err)
		return
	}
	fmt.Fprintf(out, "fault %d is healed, and all %d acknowledged records are on every broker\n", d.fault, len(d.acked))

	if d.fault == len(drillFaults) {
		fmt.Fprintln(out, "that was the last one")
		d.over = true
		return
	}

	d.resizeDisks("8g")
	d.fault++
	d.begin(out)
}
