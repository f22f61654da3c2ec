//go:build e2e

package compat

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// Machines are network namespaces on one bridge. Packets between them can be dropped, so that
// nobody is told: no reset, no refusal. The test and its clients are machine 0, which has the
// bridge and is a namespace too. The host's network is not touched, and not reached.

const inNamespace = "E2E_IN_NAMESPACE"

// inOwnNetwork reports whether the test runs in a network namespace of its own. If not, it runs
// the test again in one, and the caller returns. Whatever needs a download must be there before.
// The test's mounts are its own too.
func inOwnNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv(inNamespace) == t.Name() {
		return true
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"--net", "--mount", "--propagation", "private", self, "-test.v", "-test.run=^" + t.Name() + "$"}
	if os.Geteuid() != 0 {
		args = append([]string{"--map-root-user"}, args...)
	}
	cmd := harness.CommandTo(os.Stdout, "unshare", args...)
	cmd.Env = append(os.Environ(), inNamespace+"="+t.Name(), harness.Built.Variable+"="+harness.LockstepBinary(t), "PATH="+os.Getenv("PATH")+":/usr/sbin")
	p, err := harness.StartProcess("unshare", cmd)
	if err == nil {
		err = p.Wait(t.Context())
	}
	if err != nil {
		t.Fatalf("in a network namespace, which needs unshare, nsenter, ip and nft (Debian: util-linux, iproute2, nftables): %v", err)
	}
	return false
}

func runOn(t *testing.T, m *harness.Machine, script string) {
	t.Helper()
	if out, err := m.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("on %s: %s: %v\n%s", m.Host, script, err, out)
	}
}

// newMachines makes n machines beside the test's own. It needs inOwnNetwork.
func newMachines(t *testing.T, n int) harness.Machines {
	t.Helper()
	if os.Getenv(inNamespace) == "" {
		t.Fatal("machines are only made in a network namespace of the test's own")
	}
	const prepare = "ip link set lo up; ip address add %s/24 dev %s; ip link set %[2]s up; nft add table ip cut; " +
		"nft add chain ip cut in '{ type filter hook input priority 0; }'"
	all := harness.Machines{{Host: "192.0.2.100", PID: os.Getpid()}} // a range for documentation (RFC 5737)
	runOn(t, all[0], "ip link add name switch type bridge; "+fmt.Sprintf(prepare, all[0].Host, "switch"))
	for id := 1; id <= n; id++ {
		m := &harness.Machine{Host: fmt.Sprintf("192.0.2.%d", id), PID: newNamespace(t)}
		runOn(t, all[0], fmt.Sprintf("ip link add name port%d type veth peer name eth0 netns %d; ip link set port%[1]d master switch up", id, m.PID))
		runOn(t, m, fmt.Sprintf(prepare, m.Host, "eth0"))
		all = append(all, m)
	}
	return all
}

// newNamespace returns the id of a process in a new network namespace. It ends with the test.
func newNamespace(t *testing.T) int {
	t.Helper()
	said := harness.NewLines()
	p, err := harness.StartProcess("namespace", harness.CommandTo(said, "unshare", "--net", "sh", "-c", "echo made; exec sleep infinity"))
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

// dropPackets loses every packet on some ways, each from one machine to another, until endDrops. The
// receiver drops them, because a sender's own filter would tell it.
func dropPackets(t *testing.T, all harness.Machines, ways ...[2]int) {
	t.Helper()
	from := make(map[int][]string)
	for _, w := range ways {
		from[w[1]] = append(from[w[1]], all[w[0]].Host)
	}
	for to, m := range all {
		if len(from[to]) > 0 {
			runOn(t, m, fmt.Sprintf("nft add rule ip cut in ip saddr '{ %s }' drop", strings.Join(from[to], ", ")))
		}
	}
}

// endDrops lets all packets pass again.
func endDrops(t *testing.T, all harness.Machines) {
	t.Helper()
	for _, m := range all {
		runOn(t, m, "nft flush chain ip cut in")
	}
}
