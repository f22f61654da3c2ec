//go:build e2e

package harness

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// Machines are network namespaces on one bridge. Packets between them can be dropped, so that
// nobody is told: no reset, no refusal. The test and its clients are machine 0, which has the
// bridge and is a namespace too. The host's network is not touched, and not reached.

const inNamespace = "E2E_IN_NAMESPACE"

// InOwnNetwork reports whether the test runs in a network namespace of its own. If not, it runs
// the test again in one, and the caller returns. Whatever needs a download must be there before.
// The test's mounts are its own too.
func InOwnNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv(inNamespace) == t.Name() {
		return true
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"--net", "--mount", "--propagation", "private", self, "-test.v", "-test.run=^" + strings.ReplaceAll(t.Name(), "/", "$/^") + "$"}
	if os.Geteuid() != 0 {
		args = append([]string{"--map-root-user"}, args...)
	}
	cmd := CommandTo(os.Stdout, "unshare", args...)
	cmd.Env = append(os.Environ(), inNamespace+"="+t.Name(), Built.Variable+"="+LockstepBinary(t), "PATH="+os.Getenv("PATH")+":/usr/sbin")
	p, err := StartProcess("unshare", cmd)
	if err == nil {
		err = p.Wait(t.Context())
	}
	if err != nil {
		t.Fatalf("the run in a network namespace failed, as it says above: %v. It needs unshare, nsenter, ip and nft (Debian: util-linux, iproute2, nftables)", err)
	}
	return false
}

func RunOn(t *testing.T, m *Machine, script string) {
	t.Helper()
	if out, err := m.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("on %s: %s: %v\n%s", m.Host, script, err, out)
	}
}

// NewMachines makes n machines beside the test's own. It needs InOwnNetwork.
func NewMachines(t *testing.T, n int) Machines {
	t.Helper()
	if os.Getenv(inNamespace) == "" {
		t.Fatal("machines are only made in a network namespace of the test's own")
	}
	const prepare = "ip link set lo up; ip address add %s/24 dev %s; ip link set %[2]s up; nft add table ip cut; " +
		"nft add chain ip cut in '{ type filter hook input priority 0; }'"
	all := Machines{{Host: "192.0.2.100", PID: os.Getpid()}} // a range for documentation (RFC 5737)
	RunOn(t, all[0], "ip link add name switch type bridge; "+fmt.Sprintf(prepare, all[0].Host, "switch"))
	for id := 1; id <= n; id++ {
		m := &Machine{Host: fmt.Sprintf("192.0.2.%d", id), PID: newNamespace(t)}
		RunOn(t, all[0], fmt.Sprintf("ip link add name port%d type veth peer name eth0 netns %d; ip link set port%[1]d master switch up", id, m.PID))
		RunOn(t, m, fmt.Sprintf(prepare, m.Host, "eth0"))
		all = append(all, m)
	}
	return all
}

// newNamespace returns the id of a process in a new network namespace. It ends with the test.
func newNamespace(t *testing.T) int {
	t.Helper()
	said := NewLines()
	p, err := StartProcess("namespace", CommandTo(said, "unshare", "--net", "sh", "-c", "echo made; exec sleep infinity"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Kill9(); err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	if err := said.WaitFor(ctx, func(all []string) bool { return len(all) > 0 }); err != nil || said.Snapshot()[0] != "made" {
		t.Fatalf("make a network namespace: %v %s", err, said.Text())
	}
	return p.PID
}
