package main

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/node"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/testcert"
	"lockstep/internal/testkit/wiretest"
	"lockstep/kafkawire"
)

// loneConfig is that of a cluster of one with a plaintext listener.
func loneConfig(t *testing.T, sets ...string) configs.Config {
	t.Helper()
	ports := testPorts(t, 3)
	cfg, err := configs.Load("", append([]string{"node.id=1", "cluster.id=t", "data_dir=" + t.TempDir(), "listeners=PLAINTEXT://" + loopback(ports[0]),
		"raft.peers=1=" + loopback(ports[1]), "admin.listen=" + loopback(ports[2])}, sets...), nil)
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// runNode runs a node in this process until stop is called, or the test ends.
func runNode(t *testing.T, cfg configs.Config) (n *node.Node, stop func()) {
	t.Helper()
	process, err := node.NewProcess(nil, cfg, "", version, hclog.NewNullLogger(), node.LogOutput{Recent: new(recentLog).lines})
	if err == nil {
		n = process.(*node.Node)
		err = n.Open()
	}
	if err != nil {
		t.Fatal(err)
	}
	var stopped bool
	stop = func() {
		if !stopped {
			stopped = true
			if err := n.Close(); err != nil {
				t.Error(err)
			}
		}
	}
	t.Cleanup(stop)
	return n, stop
}

// awaitFounding returns when a lone node has founded its cluster, which takes seconds. Until then it closes the connection of any
// admin request, whoever sends it.
func awaitFounding(t *testing.T, n *node.Node) {
	t.Helper()
	for range watch.Polls(t.Context(), 10*time.Millisecond) {
		if st := n.Status(); len(st.Groups) > 0 && st.Groups[0].Leader > 0 && st.Nodes[0].Broker.State == "up" {
			return
		}
	}
	t.Fatal("the node has not founded its cluster")
}

// askOnce sends a node one request, in its version, as a client without a login.
func askOnce(ctx context.Context, addr string, req kmsg.Request) (kmsg.Response, error) {
	nc, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	nc.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := nc.Write(kafkawire.AppendRequest(nil, kafkawire.RequestHeader{}, req)); err != nil {
		return nil, err
	}
	frame, err := wiretest.ReadResponseFrame(nc, 1<<20)
	if err != nil {
		return nil, err
	}
	_, body, err := kafkawire.ParseResponseHeader(req.Key(), req.GetVersion(), frame)
	if err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	return resp, resp.ReadFrom(body)
}

// tlsBroker is a broker behind TLS. certified counts the connections that showed a certificate.
func tlsBroker(t *testing.T, ca *testcert.Cert, auth tls.ClientAuthType) (addr string, certified *atomic.Int32) {
	t.Helper()
	certified = new(atomic.Int32)
	b, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.TLS(&tls.Config{Certificates: []tls.Certificate{ca.Issue(t, "broker").Certificate},
		ClientAuth: auth, ClientCAs: ca.Pool(), VerifyConnection: func(s tls.ConnectionState) error {
			certified.Add(int32(min(len(s.PeerCertificates), 1)))
			return nil
		}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	return b.ListenAddrs()[0], certified
}

// The node's certificate is a super user's. No client may act by it, whatever the broker's
// listener for clients asks for, and whatever the configuration says of that listener.
func TestClientsNeverActByTheNodesCertificate(t *testing.T) {
	ca := testcert.NewCA(t, "ca")
	own := ca.Issue(t, "lockstep")
	for name, c := range map[string]struct {
		protocol string // of broker.client_server; empty: there is none
		auth     tls.ClientAuthType
		served   bool
	}{
		"optional for clients":              {"SSL", tls.VerifyClientCertIfGiven, true},
		"required of clients":               {"SSL", tls.RequireAndVerifyClientCert, false},
		"one listener for all":              {"", tls.RequireAndVerifyClientCert, false},
		"SASL_SSL, and the broker has none": {"SASL_SSL", tls.VerifyClientCertIfGiven, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ownAddr, _ := tlsBroker(t, ca, tls.RequireAndVerifyClientCert)
			clientAddr, certified := tlsBroker(t, ca, c.auth)
			sets := []string{"broker.bootstrap_server=" + ownAddr, "broker.security_protocol=SSL",
				"broker.ssl.ca_file=" + ca.CertFile, "broker.ssl.cert_file=" + own.CertFile, "broker.ssl.key_file=" + own.KeyFile}
			if c.protocol != "" {
				sets = append(sets, "broker.client_server="+clientAddr, "broker.client_security_protocol="+c.protocol)
			}
			cfg := loneConfig(t, sets...)
			n, _ := runNode(t, cfg)
			awaitFounding(t, n)
			_, err := askOnce(t.Context(), cfg.Listeners[0].Address(), kmsg.NewPtrDescribeClusterRequest())
			if served := err == nil; served != c.served || certified.Load() > 0 {
				t.Errorf("served: %t, want %t (%v); the broker was shown %d certificates", served, c.served, err, certified.Load())
			}
		})
	}
}
