//go:build e2e

package reboots

import (
	"context"
	"fmt"
	"strings"

	"lockstep/e2e/harness"
)

// localService takes a while to stop, and logs whether the node has the clients' port at its start and at its end. It reaches the
// broker's unit only by its name.
const localService = `[Unit]
After=%s

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'ss -Hltnp "sport = :9092" | grep -q lockstep && echo the node is there at the start'
ExecStop=/bin/sh -c 'sleep 3; ss -Hltnp "sport = :9092" | grep -q lockstep && echo the node is there at the end'

[Install]
WantedBy=multi-user.target
`

// rewriteBrokerFile is the life of a cluster whose first broker's file belongs to a tool such as Ansible.
func (s *site) rewriteBrokerFile() {
	s.startApplications()
	s.migrateAndGrow()

	s.applyTemplate()
	s.first.run("systemctl restart kafka; lockstep status --wait 4m")
	s.verifyMigrated("after a rewritten file and a restart of the broker")

	s.applyTemplate()
	if said := s.first.ask("lockstep status"); !strings.Contains(said, "has lost Lockstep's lines") {
		s.t.Fatalf("status does not mention the rewritten file:\n%s", said)
	}
	s.verifyOrder(s.first, "kafka.service")
	s.verifyMigrated("after a rewritten file and a reboot")
	s.verifyOrder(s.machines[1], "lockstep-kafka.service")
	s.awaitApplications("after the reboots")

	s.applyTemplate()
	s.killApplications()
	s.first.run(s.leaveLine())
	s.verifyBrokerAlone("after leaving with a rewritten file")
	s.reboot(orderly, s.first)
	s.verifyBrokerAlone("after leaving and a reboot")
}

// addProtections lets the tool add a protection that the node can enforce, and one that it cannot.
func (s *site) addProtections() {
	const reset = "/etc/systemd/system/kafka.service.d/zzz-reset.conf"
	says := func(line, want string) {
		s.t.Helper()
		if said := s.first.ask(line); !strings.Contains(said, want) {
			s.t.Fatalf("%s does not say %q:\n%s", line, want, said)
		}
	}
	s.startApplications()
	s.first.run(s.migrateLine())

	s.first.write(brokerConfig, s.original+"\nmax.connections=1000\noffset.metadata.max.bytes=10\n", 0o640)
	says("! systemctl restart kafka && journalctl --sync && journalctl --no-pager -u kafka", "has a new protection")
	says("lockstep migrate --yes --apply-protections", "--give-up offset.metadata.max.bytes")
	s.first.run("lockstep migrate --yes --apply-protections --give-up offset.metadata.max.bytes && lockstep status --wait 4m")
	says("cat /etc/lockstep/lockstep.yaml", "max_connections: 1000")
	s.verifyMigrated("after the protections were applied")

	s.first.write(reset, "[Service]\nExecStartPre=\n", 0o644)
	says(s.migrateLine(), "systemd has not loaded the guard")
	s.first.run("rm " + reset + " && " + s.migrateLine())
}

func (s *site) applyTemplate() { s.first.write(brokerConfig, s.original, 0o640) }

// verifyOrder reboots a machine that leads the catalog, and wants a local service, the node and the broker to stop in this order.
func (s *site) verifyOrder(m *machine, broker string) {
	s.t.Helper()
	m.write("/etc/systemd/system/shop.service", fmt.Sprintf(localService, broker), 0o644)
	m.run("systemctl enable --now shop")
	harness.WaitFor(s.t, "the leadership of "+m.name, patience, func(context.Context) error {
		said := m.ask(fmt.Sprintf("lockstep transfer --group 0 --to %d; lockstep status", m.id))
		if !strings.Contains(m.ask("lockstep status"), fmt.Sprintf("catalog led by node %d", m.id)) {
			return fmt.Errorf("it does not lead: %s", said)
		}
		return nil
	})

	s.reboot(orderly, m)
	s.verifyJournal(m, "-1", "the node is there at the end", "signal=terminated", "entering follower state", "Stopped lockstep.service", "Stopping "+broker)
	s.verifyJournal(m, "0", "Started lockstep.service", "Started "+broker, "the node is there at the start")
	m.run("lockstep status --wait 4m")
}

// verifyJournal wants some texts in this order in the journal of a boot.
func (s *site) verifyJournal(m *machine, boot string, texts ...string) {
	s.t.Helper()
	journal := m.ask("journalctl --no-pager --output cat --boot " + boot)
	if strings.Contains(journal, "ordering cycle") {
		s.t.Fatalf("the units of %s have a cycle:\n%s", m.name, journal)
	}

	rest := journal
	for _, text := range texts {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found {
			s.t.Fatalf("on %s, %q is missing from the order %q:\n%s", m.name, text, texts, journal)
		}
	}
}
