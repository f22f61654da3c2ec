package protections

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/broker"
)

// machine is a node, and what its broker reports.
type machine struct {
	t        *testing.T
	node     configs.Config
	file     string
	watch    *Watch
	settings map[string]string
	err      error
}

func (m *machine) OwnSettings(context.Context) (map[string]string, []string, error) {
	return m.settings, nil, m.err
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t, node: configs.Default()}
	m.file = filepath.Join(t.TempDir(), "lockstep.yaml")
	m.node.DataDir = t.TempDir()
	m.node.Listeners = []configs.Listener{{Name: "SSL", Port: 9092}}
	m.restart()
	return m
}

func (m *machine) restart() { m.watch = NewWatch(m.node, m.file, m, hclog.NewNullLogger()) }

// expect checks a broker with these lines. want is serves, warns or refuses.
func (m *machine) expect(lines, want string) {
	m.t.Helper()
	m.settings = make(map[string]string)
	for line := range strings.FieldsSeq(lines) {
		key, value, _ := strings.Cut(line, "=")
		m.settings[key] = value
	}
	m.watch.readRefusal()
	_ = m.watch.Check(m.t.Context()) // the state shows what counts

	got := "serves"
	if refuses, _ := m.watch.Refuses(); refuses {
		got = "refuses"
	} else if m.watch.Findings() != nil {
		got = "warns"
	}
	if got != want {
		m.t.Errorf("with %q the node %s, want: %s", lines, got, want)
	}
}

func TestAddedProtectionRefusesClientsUntilItIsEnforcedOrGone(t *testing.T) {
	m := newMachine(t)
	m.expect("num.io.threads=3", "serves")
	m.expect("num.io.threads=4", "serves")
	m.expect("ssl.client.auth=requested", "warns")
	m.expect("ssl.client.auth=required", "refuses")
	m.restart()
	m.expect("ssl.client.auth=required", "refuses")
	m.expect("", "serves")

	m.node.SSL.ClientAuth = configs.ClientAuthRequested
	m.restart()
	m.expect("ssl.client.auth=requested", "serves")
	m.expect("ssl.client.auth=required", "refuses")

	m.err = io.EOF
	m.expect("", "refuses")
	m.restart()
	m.expect("", "refuses")

	m.node.Broker.GivenUp = []string{"ssl.client.auth"}
	m.restart()
	m.expect("", "serves")
}

func (m *machine) succeed(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func TestNodeRefusesClientsWhileTheGuardRefusesTheBroker(t *testing.T) {
	refusal := Refusal{Added: map[string]string{"listeners": "It has TLS."}}
	m := newMachine(t)
	m.expect("", "serves")
	m.err = io.EOF

	m.succeed(refusal.Write(m.file))
	m.expect("", "refuses")
	m.restart()
	if refuses, _ := m.watch.Refuses(); !refuses {
		t.Error("a restarted node serves its first clients")
	}
	m.succeed(RemoveRefusal(m.file))
	m.expect("", "serves")

	m.succeed(os.WriteFile(refusalPath(m.file), nil, 0o600)) // as on a full disk
	m.expect("", "refuses")

	m.succeed(os.WriteFile(m.file, []byte("listeners: SSL://:9092\n"), 0o600))
	m.succeed(RemoveRefusal(m.file))
	m.err = nil
	m.expect("", "refuses") // it runs with the earlier file
	m.restart()
	m.expect("", "serves")
}

func TestUpgradeStopsNoNode(t *testing.T) {
	m := newMachine(t)
	m.expect("ssl.cipher.suites=A,B", "warns")
	m.restart()
	m.expect("", "serves") // another broker, during an exchange
	m.expect("ssl.cipher.suites=A,B", "warns")
	m.expect("ssl.cipher.suites=A,B,C", "warns")
	m.expect("ssl.cipher.suites=A ssl.provider=B", "refuses")

	m.node.Broker.GivenUp = []string{"ssl.cipher.suites", "ssl.provider"}
	m.restart()
	m.expect("ssl.cipher.suites=A ssl.provider=B", "serves")
}

func TestRelaxedNodeIsNotStopped(t *testing.T) {
	m := newMachine(t)
	m.node.SSL.ClientAuth = configs.ClientAuthRequired
	m.restart()
	m.expect("ssl.client.auth=required", "serves")

	m.node.SSL.ClientAuth = configs.ClientAuthNone
	m.restart()
	m.expect("ssl.client.auth=required", "warns")
}

func TestDamagedRecordAcceptsNothing(t *testing.T) {
	for _, content := range []string{"", "null", "[1]", `{"ssl.cipher.suites": "A`} {
		m := newMachine(t)
		if err := os.WriteFile(m.watch.path(), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		m.restart()
		m.expect("ssl.cipher.suites=A", "refuses")
		m.expect("", "serves")
	}
}

func TestBrokerThatHidesItsSettingsIsServed(t *testing.T) {
	m := newMachine(t)
	m.err = broker.ErrUnsupported
	if err := m.watch.Check(t.Context()); err != nil {
		t.Error(err)
	}
	m.expect("", "serves")
}
