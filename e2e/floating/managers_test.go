//go:build e2e

package floating

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// manager is a program that gives a machine's interface its addresses. It has default settings, but for those that keep it from
// other services.
type manager struct {
	name, program string
	// start is a script that gets the program as $0, and the machine's number as $1.
	start string
}

var managers = []manager{
	{"NetworkManager", "../.cache/network-manager/usr/sbin/NetworkManager", `
mkdir /run/profiles /run/empty /run/dbus
cat >/run/bus.conf <<END
<busconfig><listen>unix:path=/run/dbus/system_bus_socket</listen><policy context="default">
<allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>
END
cat >/run/manager.conf <<END
[main]
plugins=keyfile
dns=none
rc-manager=unmanaged
hostname-mode=none
auth-polkit=false
[keyfile]
path=/run/profiles
END
install -m 0600 /dev/stdin /run/profiles/lan <<END
[connection]
id=lan
type=ethernet
interface-name=eth0
[ipv4]
method=manual
address1=192.0.2.$1/24,192.0.2.100
[ipv6]
method=manual
address1=2001:db8::$1/64
END
dbus-daemon --fork --config-file /run/bus.conf
"$0" --debug --config /run/manager.conf --config-dir /run/empty --system-config-dir /run/empty`},

	{"systemd-networkd", "/lib/systemd/systemd-networkd", `
mkdir -p /run/systemd/network
cat >/run/systemd/network/00-lan.network <<END
[Match]
Name=eth0
[Network]
Address=192.0.2.$1/24
Gateway=192.0.2.100
Address=2001:db8::$1/64
END
SYSTEMD_LOG_TARGET=console "$0"`},
}

// confine hides the host's services and state from a manager, which sees only its machine's interfaces. The shell stays the first
// process of its namespace, so that everything ends with it.
const confine = `
mount -t sysfs -o ro none /sys
mount -t tmpfs none /run
mount -t tmpfs none /var/lib
mount -o bind,ro /etc /etc`

// manage hands a machine's interface to the manager until the test ends.
func (m manager) manage(t *testing.T, machines harness.Machines, id int) {
	harness.RunOn(t, machines[id], "ip address flush dev eth0 scope global")
	cmd := machines[id].Command("unshare", "--mount", "--propagation", "private", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc",
		"sh", "-ec", confine+m.start+"\nexit", m.program, fmt.Sprint(id))
	said := harness.NewLines()
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{"PATH=" + os.Getenv("PATH")}, said, said

	p, err := harness.StartProcess(m.name, cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Kill9(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("%s on machine %d:\n%s", m.name, id, said.Text())
		}
	})
}

// TestFloatingBesideNetworkManagers: a machine gets its own address back when its carrier returns.
func TestFloatingBesideNetworkManagers(t *testing.T) {
	for _, m := range managers {
		for _, version := range ipVersions {
			t.Run(m.name+"-"+version.name, func(t *testing.T) {
				program, err := filepath.Abs(m.program)
				if err == nil {
					m.program, err = exec.LookPath(program)
				}
				if err != nil || os.Geteuid() != 0 {
					t.Skipf("cannot run: it needs root, and what .ci/install nightly provides (%v)", err)
				}
				if harness.InOwnNetwork(t) {
					m.loseCarriers(t, version)
				}
			})
		}
	}
}

func (m manager) loseCarriers(t *testing.T, version ipVersion) {
	machines := harness.NewMachines(t, 3)
	harness.RunOn(t, machines[0], "ip address add 2001:db8::100/64 dev switch nodad")
	for _, id := range nodeIDs {
		m.manage(t, machines, id)
	}
	awaitOwnAddresses(t, machines)

	s := harness.NewSite(t, machines, version.siteOpts())
	s.CreateTopic(s.Node(1), topic, partitions)
	w := startClients(s)

	for _, lost := range [][]int{{1}, nodeIDs} {
		t.Logf("machines %v lose their carrier", lost)
		setPorts(t, machines, lost, "down")
		for _, id := range lost {
			awaitBare(t, machines[id])
		}
		if len(lost) == 1 {
			awaitHolders(s, nodeIDs, 2, 2, 3)
			awaitWrites(t, w)
		}

		setPorts(t, machines, lost, "up")
		awaitOwnAddresses(t, machines)
		s.WaitHealthy()
		awaitHolders(s, nodeIDs, 1, 2, 3)
		awaitWrites(t, w)
	}
	checkRecords(s, w)
}

// setPorts sets the switch's ends of cables up or down. Unlike with Unplug, the machines notice.
func setPorts(t *testing.T, machines harness.Machines, ids []int, state string) {
	for _, id := range ids {
		harness.RunOn(t, machines[0], fmt.Sprintf("ip link set port%d %s", id, state))
	}
}

func addressesOf(t *testing.T, m *harness.Machine) []string {
	out, err := m.Command("ip", "-brief", "address", "show", "dev", "eth0", "scope", "global").Output()
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(strings.Fields(string(out)), func(word string) bool { return !strings.Contains(word, "/") })
}

func awaitOwnAddresses(t *testing.T, machines harness.Machines) {
	t.Helper()
	harness.WaitFor(t, "the machines' own addresses", time.Minute, func(context.Context) error {
		for _, id := range nodeIDs {
			if has := addressesOf(t, machines[id]); !slices.Contains(has, machines[id].Host+"/24") {
				return fmt.Errorf("machine %d has %v", id, has)
			}
		}
		return nil
	})
}

// awaitBare waits until a machine has had no address for longer than the helper waits between two attempts.
func awaitBare(t *testing.T, m *harness.Machine) {
	t.Helper()
	const stays = 3 * time.Second
	bareSince := time.Now()
	harness.WaitFor(t, "an interface without addresses", 30*time.Second, func(context.Context) error {
		has := addressesOf(t, m)
		if len(has) > 0 {
			bareSince = time.Now()
		}
		if time.Since(bareSince) < stays {
			return fmt.Errorf("the machine %s has %v", m.Host, has)
		}
		return nil
	})
}
