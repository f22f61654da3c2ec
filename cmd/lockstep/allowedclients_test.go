package main

import (
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAllowedClientsOfANode(t *testing.T) {
	t.Parallel()
	b, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	served := map[string]bool{"OPEN": true, "CLUSTER": true, "LOCAL": true, "NETWORK": true, "ELSEWHERE": false}
	var listeners []string
	for name := range served {
		listeners = append(listeners, name+"://"+loopback(testPorts(t, 1)[0]))
	}
	cfg := loneConfig(t, "broker.bootstrap_server="+b.ListenAddrs()[0], "listeners="+strings.Join(listeners, ","),
		"allowed_clients=CLUSTER:cluster,LOCAL:local,NETWORK:127.0.0.0/8,ELSEWHERE:127.0.0.2")
	runNode(t, cfg)
	for _, l := range cfg.Listeners {
		if _, err := askOnce(t.Context(), l.Address(), kmsg.NewPtrApiVersionsRequest()); (err == nil) != served[l.Name] {
			t.Errorf("%s: %v, want it served: %t", l.Name, err, served[l.Name])
		}
		// The other nodes' probes only connect.
		if c, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Address()); err != nil {
			t.Errorf("%s: %v", l.Name, err)
		} else {
			c.Close()
		}
	}
}
