package demo

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"lockstep/internal/sys/durable"
)

const (
	// controlFile is in the data directory while a demo runs. It holds the address of the
	// control port.
	controlFile = "control.json"
	// controlTimeout is longer than a broker takes to start.
	controlTimeout = demoReadyTimeout + brokerStart
	maxControl     = 64 << 10
)

// errNoDemo is returned when no demo runs in a data directory.
var errNoDemo = errors.New("no demo runs there")

// controlAddress is the content of the control file. Only its owner can read the file.
type controlAddress struct {
	Address string `json:"address"`
	Token   string `json:"token"`
}

// demoMember is one node of a running demo.
type demoMember struct {
	ID        int32  `json:"id"`
	Kafka     string `json:"kafka"`
	Admin     string `json:"admin"`
	Broker    string `json:"broker"`
	PID       int    `json:"pid"`
	BrokerPID int    `json:"broker_pid"`
	Dead      bool   `json:"dead"` // the node's or its broker's process has ended
	Witness   bool   `json:"witness,omitempty"`
}

// withBrokers returns the nodes without the witness.
func withBrokers(nodes []demoMember) []demoMember {
	return slices.DeleteFunc(slices.Clone(nodes), func(n demoMember) bool { return n.Witness })
}

// demoControl lets another process kill and start the demo's nodes. Only the demo signals them, because as their parent it knows
// that their pids were not reused.
type demoControl struct {
	file     string
	token    string
	server   *http.Server
	requests chan controlRequest
	served   chan struct{} // closed when the server has ended
}

// controlRequest is executed by the goroutine that owns the demo.
type controlRequest struct {
	what     string // nodes, kill or start
	node     int
	response chan controlResponse // capacity 1
}

type controlResponse struct {
	Nodes []demoMember `json:"nodes,omitempty"`
	Error string       `json:"error,omitempty"`
}

// openDemoControl listens on a free port of 127.0.0.1 and writes the control file.
func openDemoControl(dir string) (*demoControl, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("listen for demo kill-leader: %w", err)
	}
	c := &demoControl{file: filepath.Join(dir, controlFile), token: rand.Text(),
		requests: make(chan controlRequest), served: make(chan struct{})}
	raw, err := json.Marshal(controlAddress{Address: ln.Addr().String(), Token: c.token})
	if err == nil {
		_ = os.Remove(c.file) // the file of a killed demo may have other permissions
		err = os.WriteFile(c.file, raw, 0o600)
	}
	if err != nil {
		ln.Close()
		return nil, fmt.Errorf("note the demo's control port: %w", err)
	}
	c.server = &http.Server{Handler: c, ReadHeaderTimeout: 5 * time.Second, MaxHeaderBytes: 8 << 10}
	go func() {
		defer close(c.served)
		_ = c.server.Serve(ln) // returns after close
	}()
	return c, nil
}

// close ends every request and returns when the server has ended.
func (c *demoControl) close() {
	_ = os.Remove(c.file)
	_ = c.server.Close()
	<-c.served
}

// ServeHTTP serves POST /nodes, /kill?node=N and /start?node=N.
func (c *demoControl) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte("Bearer "+c.token)) != 1 {
		http.Error(w, "not the token of this demo", http.StatusForbidden)
		return
	}
	node, err := strconv.Atoi(r.URL.Query().Get("node"))
	if r.Method != http.MethodPost || err != nil && r.URL.Path != "/nodes" {
		http.Error(w, "must be POST with a node", http.StatusBadRequest)
		return
	}
	req := controlRequest{what: r.URL.Path[1:], node: node, response: make(chan controlResponse, 1)}
	select {
	case c.requests <- req:
	case <-r.Context().Done():
		return
	}
	select {
	case a := <-req.response:
		_ = json.NewEncoder(w).Encode(a) // fails if the client is gone
	case <-r.Context().Done():
	}
}

// do executes a request of the control port.
func (d *demo) do(ctx context.Context, req controlRequest) controlResponse {
	i := req.node - 1
	if req.what != "nodes" && (i < 0 || i >= len(d.nodes)) {
		return controlResponse{Error: fmt.Sprintf("there is no node %d", req.node)}
	}
	var err error
	switch req.what {
	case "nodes":
	case "kill":
		var both sync.WaitGroup // at the same time, as when a machine fails
		for _, p := range d.processes(i) {
			d.killed[p.PID()] = true
			both.Go(p.Kill)
		}
		both.Wait()
	case "start":
		err = d.startAgain(ctx, i)
	default:
		return controlResponse{Error: fmt.Sprintf("%q is unknown to this demo: is it another version?", req.what)}
	}
	if err != nil {
		return controlResponse{Error: err.Error()}
	}
	return controlResponse{Nodes: d.members()}
}

// processes returns a node's own process and its broker's, if it has one.
func (d *demo) processes(i int) []demoProcess {
	if d.nodes[i].witness {
		return []demoProcess{d.nodeProcesses[i]}
	}
	return []demoProcess{d.nodeProcesses[i], d.brokers[i]}
}

func (d *demo) members() (out []demoMember) {
	for i, n := range d.nodes {
		m := demoMember{ID: int32(n.id), Kafka: n.kafka, Admin: n.admin, Broker: n.broker, Witness: n.witness,
			PID: d.nodeProcesses[i].PID(), Dead: slices.ContainsFunc(d.processes(i), demoProcess.Ended)}
		if !n.witness {
			m.BrokerPID = d.brokers[i].PID()
		}
		out = append(out, m)
	}
	return out
}

// startAgain starts the processes of a node that have ended.
func (d *demo) startAgain(ctx context.Context, i int) error {
	if !d.nodes[i].witness && d.brokers[i].Ended() {
		if err := d.startBroker(ctx, i); err != nil {
			return err
		}
	}
	if d.nodeProcesses[i].Ended() {
		return d.startNode(i)
	}
	return nil
}

// controlClient calls the control port of a running demo.
type controlClient struct {
	at   controlAddress
	http *http.Client
}

// findDemo returns a client for the demo that runs in dir, and its nodes. If none runs,
// it returns errNoDemo.
func findDemo(ctx context.Context, dir string) (*controlClient, []demoMember, error) {
	at, found, err := durable.ReadJSON[controlAddress](filepath.Join(dir, controlFile))
	switch {
	case errors.Is(err, durable.ErrDamaged):
		return nil, nil, fmt.Errorf("%w: %s was not written by one", errNoDemo, filepath.Join(dir, controlFile))
	case err != nil:
		return nil, nil, fmt.Errorf("read where the demo's control port is: %w; run this as the user who runs the demo", err)
	case !found:
		return nil, nil, errNoDemo
	}

	c := &controlClient{at: at, http: &http.Client{Timeout: controlTimeout}}
	nodes, err := c.do(ctx, "nodes", 0)
	for _, gone := range []error{syscall.ECONNREFUSED, syscall.ECONNRESET, io.EOF, io.ErrUnexpectedEOF} {
		if errors.Is(err, gone) {
			return nil, nil, errNoDemo // the demo was killed or has just ended
		}
	}
	return c, nodes, err
}

// do sends a request to the demo and returns its nodes.
func (c *controlClient) do(ctx context.Context, what string, node int32) ([]demoMember, error) {
	u := url.URL{Scheme: "http", Host: c.at.Address, Path: "/" + what,
		RawQuery: url.Values{"node": {strconv.Itoa(int(node))}}.Encode()}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, u.String(), nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.at.Token)
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, fmt.Errorf("ask the demo: %w", err)
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxControl))
	if err != nil {
		return nil, fmt.Errorf("ask the demo: %w", err)
	}
	var a controlResponse
	if err := json.Unmarshal(raw, &a); err != nil || resp.StatusCode != http.StatusOK {
		return nil, errNoDemo // another program now uses the port of a killed demo
	}
	if a.Error != "" {
		return nil, errors.New(a.Error)
	}
	return a.Nodes, nil
}
