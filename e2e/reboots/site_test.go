//go:build e2e

package reboots

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/internal/testkit/testcert"
)

const (
	bootstrap        = "kafka-1.example:9092" // the only address that clients know
	zooKeeperRelease = "3.9.1"
)

// options describe a site.
type options struct {
	machines   int
	failpoints bool     // the machines get the test build of Lockstep
	secure     bool     // the broker has TLS, SCRAM and ACLs
	zooKeeper  bool     // the broker is of zooKeeperRelease
	libraries  []string // of the applications
}

// site is the machines of one case, with their clients and what those were told. It belongs to the test's goroutine.
type site struct {
	t        *testing.T
	dir      string
	machines []*machine
	first    *machine       // has the broker that is migrated, and kept
	ca       *testcert.Cert // nil without TLS and logins
	login    string         // the commands' flag for the login, if any
	original string         // what the broker's file must be without Lockstep

	libraries []string
	python    string
	running   []*application
	ledger    ledger

	kills, reboots int
}

// newSite starts the first machine's broker. Outside the test's own namespaces, it runs the test again inside
// them, and returns nil.
func newSite(t *testing.T, o options) *site {
	if _, err := exec.LookPath("systemd-nspawn"); err != nil || os.Geteuid() != 0 {
		t.Fatal("the machines are containers, which need root and systemd-nspawn (Debian: systemd-container)")
	}

	s := &site{t: t, libraries: o.libraries}
	lockstep := s.download(o)
	if !harness.InOwnNetwork(t) {
		return nil
	}

	s.dir = harness.RunDir(t)
	s.makeNetwork(o.machines)
	for id := 1; id <= o.machines; id++ {
		s.machines = append(s.machines, newMachine(t, s.dir, id, lockstep))
	}
	s.first = s.machines[0]
	s.installBroker(o)
	s.original = s.first.read(brokerConfig)
	return s
}

// download fetches and builds what the case needs, because its namespace reaches no registry. It returns the path of Lockstep.
func (s *site) download(o options) (lockstep string) {
	harness.Kafka(s.t)
	if o.zooKeeper {
		harness.KafkaWithZooKeeper(s.t, zooKeeperRelease)
	}

	var err error
	s.python, err = harness.VirtualEnv(s.t.Context(), "python", "compat/python/requirements.txt")
	check(s.t, err)

	if !o.failpoints {
		return harness.LockstepBinary(s.t)
	}
	lockstep = harness.Sabotaged.Get(s.t)
	s.t.Setenv(harness.Sabotaged.Variable, lockstep)
	return lockstep
}

// makeNetwork makes the bridge, and lets the test and the machines resolve each other's names.
func (s *site) makeNetwork(machines int) {
	// A bridge would otherwise change its hardware address whenever a machine's link goes.
	harness.RunOn(s.t, harness.NewMachines(s.t, 0)[0], "ip link set switch address 02:00:00:00:01:00")

	own, err := os.Hostname() // Java looks it up
	check(s.t, err)
	names := "127.0.0.1 localhost " + own + "\n"
	for id := 1; id <= machines; id++ {
		names += fmt.Sprintf("192.0.2.%d kafka-%[1]d.example kafka-%[1]d\n", id)
	}
	hosts := filepath.Join(s.dir, "hosts")
	check(s.t, os.WriteFile(hosts, []byte(names), 0o644))

	// These mounts exist only in the test's namespace. systemd-nspawn keeps locks in /run, by the machines' names.
	check(s.t, syscall.Mount(hosts, "/etc/hosts", "", syscall.MS_BIND, ""))
	check(s.t, syscall.Mount("tmpfs", "/run", "tmpfs", 0, "mode=0755"))
}

func (s *site) names() (names []string) {
	for _, m := range s.machines {
		names = append(names, m.name+".example")
	}
	return names
}

// open gives the broker its topics and users, and runs lockstep init.
func (s *site) open() {
	s.furnish()
	// A broker in service has been restarted, so its leader epochs are above 0.
	s.first.run("systemctl restart kafka")
	s.verify("before the migration")
	s.first.run("lockstep init " + strings.Join(s.names(), " ") + " --broker-config " + brokerConfig + s.login)
}

func (s *site) migrateLine() string { return "lockstep migrate --yes" + s.login }

func (s *site) leaveLine() string { return "lockstep leave --keep-this-broker --yes" + s.login }

// grow adds the other machines to the cluster.
func (s *site) grow() {
	for _, m := range s.machines[1:] {
		folder := fmt.Sprintf("node-%d", m.id)
		onHost(s.t, "cp", "-a", s.first.path("/root/lockstep-cluster/"+folder), m.path("/root"))
		m.unpackKafka(harness.Kafka(s.t), newKafka)
		m.boot()
		m.run("lockstep init install " + folder + " --kafka " + newKafka + "; systemctl enable --now lockstep-kafka lockstep")
	}
	s.first.run("lockstep members set --wait 4m && lockstep status --wait 1m")
}

// reboot takes the machines down together, and boots them together.
func (s *site) reboot(how shutdown, machines ...*machine) {
	s.t.Helper()
	began := time.Now()
	for _, m := range machines {
		m.beginShutdown(how)
	}
	for _, m := range machines {
		m.awaitShutdown()
	}

	for _, m := range machines {
		m.powerOn()
	}
	for _, m := range machines {
		m.awaitUnits()
	}

	s.reboots += len(machines)
	s.t.Logf("%s reboot (%s) of %d of %d machines took %s", began.Format(time.TimeOnly), how, len(machines), len(s.machines),
		time.Since(began).Round(100*time.Millisecond))
}

// killAfter runs a command on the first machine, which is killed after its nth step. If it has fewer steps, it must
// succeed, and killAfter returns false.
func (s *site) killAfter(nth int, line string) (killed bool) {
	s.t.Helper()
	s.first.arm(nth, "kill")
	defer s.first.disarm()

	code := s.first.start(line).finish()
	if !s.first.hit() {
		if code != 0 {
			s.t.Fatalf("%s failed before the end of its step %d", line, nth)
		}
		return false
	}

	s.kills++
	s.t.Logf("it was killed after step %d", nth)
	return true
}
