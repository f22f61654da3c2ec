package protections

import (
	"context"
	"io"
	"os"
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
	watch    *Watch
	settings map[string]string
	err      error
}

func (m *machine) OwnSettings(context.Context) (map[string]string, []string, error) {
	return m.settings, nil, m.err
}

func newMachine(t *testing.T) *machine {
	m := &machine{t: t, node: configs.Default()}
	m.node.DataDir = t.TempDir()
	m.node.Listeners = []configs.Listener{{Name: "SSL", Port: 9092}}
	m.restart()
	return m
}

func (m *machine) restart() { m.watch = NewWatch(m.node, m, hclog.NewNullLogger()) }

// expect checks a broker with these lines. want is serves, warns or refuses.
func (m *machine) expect(lines, want string) {
	m.t.Helper()
	m.settings = make(map[string]string)
	for line := range strings.FieldsSeq(lines) {
		key, value, _ := strings.Cut(line, "=")
		m.settings[key] = value
	}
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
