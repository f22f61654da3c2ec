package setup

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"

	"lockstep/internal/ops/whereis"
)

// machineAt has one address, and knows kafka-1.example and so on by these.
func machineAt(own string, nodes ...string) *whereis.Machine {
	return &whereis.Machine{
		Addresses: func() ([]netip.Addr, error) { return []netip.Addr{netip.MustParseAddr(own)}, nil },
		Lookup: func(_ context.Context, host string) ([]netip.Addr, error) {
			if i := int(host[len("kafka-")] - '1'); i < len(nodes) {
				return []netip.Addr{netip.MustParseAddr(nodes[i])}, nil
			}
			return nil, errors.New("no such host")
		},
	}
}

func TestInstallLooksAtTheMachine(t *testing.T) {
	const oneInterface = "listeners=PLAINTEXT://kafka-1.example:9092"
	for name, tt := range map[string]struct {
		broker        string
		machine       *whereis.Machine
		refusal, note string
	}{
		"its own":          {plainBroker, machineAt("192.0.2.2", "192.0.2.1", "192.0.2.2"), "", ""},
		"another node's":   {plainBroker, machineAt("192.0.2.1", "192.0.2.1", "192.0.2.2"), "install node-1 here", ""},
		"no node's":        {plainBroker, machineAt("192.0.2.9", "192.0.2.1", "192.0.2.2"), "for kafka-2.example (192.0.2.2)", ""},
		"no names":         {plainBroker, machineAt("192.0.2.9"), "", "no such host"},
		"loopback":         {plainBroker, machineAt("192.0.2.2", "192.0.2.1", "127.0.1.1"), "", "(127.0.1.1) is a loopback address"},
		"bound to that":    {oneInterface, machineAt("192.0.2.2", "192.0.2.1", "127.0.1.1"), "/etc/hosts", ""},
		"all on a machine": {oneInterface, machineAt("192.0.2.2", "127.0.0.1", "127.0.0.2", "127.0.0.3"), "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, tt.broker).create()
			o := InstallOptions{Folder: s.file(2, ""), Group: -1, Machine: tt.machine}
			steps, err := Install(o)
			if tt.refusal != "" {
				wantError(t, err, tt.refusal)
				wantError(t, err, "--any-machine")
				same(t, map[string]string{s.Root: ""}, contents(s.Root))
				o.Machine = nil
				steps, err = Install(o)
			}
			if err != nil || !strings.Contains(steps, tt.note) || strings.Contains(steps, "Take care") != (tt.note != "") {
				t.Errorf("%v\n%s", err, steps)
			}
		})
	}
}
