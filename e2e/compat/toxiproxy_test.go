//go:build e2e

package compat

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// toxiproxy stands in for the program of that name, as far as sarama's tests
// use it: connections through it can be cut, refused, reset and delayed, by
// requests to its API.
type toxiproxy struct {
	api     *httptest.Server
	proxies map[string]*toxicProxy
}

// toxicProxy passes connections on from a fixed port. The exported fields are
// those of the API.
type toxicProxy struct {
	Name    string `json:"name"`
	Listen  string `json:"listen"`
	Target  string `json:"upstream"`
	Enabled bool   `json:"enabled"`

	mu      sync.Mutex
	wg      sync.WaitGroup
	ln      net.Listener
	conns   map[net.Conn]bool
	latency time.Duration
	reset   bool
}

// toxicPorts is how many proxies sarama's tests look for, at the ports after
// 29090.
const toxicPorts = 5

func init() { // no node or broker gets them
	for i := range toxicPorts {
		harness.ReservePort(29091 + i)
	}
}

// startToxiproxy has proxies kafka1, kafka2 and so on, before the targets in turn.
func startToxiproxy(t *testing.T, targets []string) *toxiproxy {
	t.Helper()
	x := &toxiproxy{proxies: map[string]*toxicProxy{}}
	for i := range toxicPorts {
		p := &toxicProxy{
			Name: fmt.Sprintf("kafka%d", i+1), Listen: toxicAddr(i + 1), Target: targets[i%len(targets)],
			conns: map[net.Conn]bool{},
		}
		if err := p.enable(true); err != nil {
			t.Fatalf("sarama's tests have fixed ports: %v", err)
		}
		x.proxies[p.Name] = p
	}
	x.api = httptest.NewServer(x.handler())
	t.Cleanup(func() {
		x.api.Close()
		for _, p := range x.proxies {
			_ = p.enable(false) // closing cannot fail
			p.wg.Wait()
		}
	})
	return x
}

func toxicAddr(id int) string { return harness.Loopback(29090 + id) }

func (x *toxiproxy) handler() http.Handler {
	mux := http.NewServeMux()
	with := func(f func(p *toxicProxy, body io.Reader) error) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			p := x.proxies[r.PathValue("name")]
			if p == nil {
				http.NotFound(w, r)
				return
			}
			if err := f(p, r.Body); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
			p.mu.Lock()
			defer p.mu.Unlock()
			_ = json.NewEncoder(w).Encode(p) // the client sees a cut response itself
		}
	}
	mux.HandleFunc("GET /proxies/{name}", with(func(*toxicProxy, io.Reader) error { return nil }))
	mux.HandleFunc("POST /proxies/{name}", with(func(p *toxicProxy, body io.Reader) error {
		var want struct{ Enabled bool }
		if err := json.NewDecoder(body).Decode(&want); err != nil {
			return err
		}
		return p.enable(want.Enabled)
	}))
	mux.HandleFunc("POST /proxies/{name}/toxics", with((*toxicProxy).poison))
	mux.HandleFunc("POST /reset", func(w http.ResponseWriter, _ *http.Request) {
		for _, p := range x.proxies {
			p.heal()
			if err := p.enable(true); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
				return
			}
		}
		w.WriteHeader(http.StatusNoContent)
	})
	return mux
}

// enable opens the port, or closes it with all connections.
func (p *toxicProxy) enable(on bool) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if on == p.Enabled {
		return nil
	}
	if !on {
		p.Enabled = false
		_ = p.ln.Close() // nothing more is to come of it
		p.cut()
		return nil
	}
	ln, err := net.Listen("tcp", p.Listen)
	if err != nil {
		return err
	}
	p.ln, p.Enabled = ln, true
	p.wg.Go(func() { p.accept(ln) })
	return nil
}

// cut closes all connections; p.mu is held.
func (p *toxicProxy) cut() {
	for c := range p.conns {
		if p.reset {
			_ = c.(*net.TCPConn).SetLinger(0) // a reset in place of an end
		}
		_ = c.Close() // its owner may have closed it already
	}
	clear(p.conns)
}

func (p *toxicProxy) poison(body io.Reader) error {
	var toxic struct {
		Type       string
		Attributes map[string]int
	}
	if err := json.NewDecoder(body).Decode(&toxic); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch toxic.Type {
	case "latency":
		p.latency = time.Duration(toxic.Attributes["latency"]) * time.Millisecond
	case "reset_peer":
		p.reset = true
		p.cut()
	default:
		return fmt.Errorf("no toxic %q here", toxic.Type)
	}
	return nil
}

func (p *toxicProxy) heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latency, p.reset = 0, false
}

func (p *toxicProxy) accept(ln net.Listener) {
	for {
		client, err := ln.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", p.Target)
		if err != nil || !p.keep(client, server) {
			_ = client.Close()
			continue
		}
		p.wg.Go(func() { p.pass(server, client, false) })
		p.wg.Go(func() { p.pass(client, server, true) })
	}
}

// keep notes a connection, or closes it where none may be.
func (p *toxicProxy) keep(client, server net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[client], p.conns[server] = true, true
	if p.reset || !p.Enabled {
		p.cut()
		return false
	}
	return true
}

// pass copies one direction until either side ends; responses may be delayed.
func (p *toxicProxy) pass(to, from net.Conn, answers bool) {
	b := make([]byte, 64<<10)
	for {
		n, err := from.Read(b)
		p.mu.Lock()
		latency := p.latency
		p.mu.Unlock()
		if answers && latency > 0 {
			<-time.After(latency)
		}
		if n > 0 {
			if _, err := to.Write(b[:n]); err != nil {
				break
			}
		}
		if err != nil {
			break
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range []net.Conn{to, from} {
		_ = c.Close() // the other direction may have closed it
		delete(p.conns, c)
	}
}
