//go:build e2e

package harness

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// AppsPort is the port of the listener APPS, which is bound to every interface. The test itself uses the usual one.
const AppsPort = 9092

// Site is a cluster on Machines, with a listener for applications. Node N is on machine N.
type Site struct {
	*Cluster
	Machines Machines
	// Floating has the nodes' floating addresses by id. It is nil if there are none.
	Floating map[int]string
	Helpers  map[int]*Process
	// HelperBin is the program of helpers that start from now on. The default is their node's.
	HelperBin string

	advertised map[int]string
}

// SiteOpts is what a test wants of a Site.
type SiteOpts struct {
	ClusterOpts
	Floating map[int]string
	// Advertised is the host of APPS by node. The default is the floating address, or else the machine's.
	Advertised map[int]string
}

// FloatingIPv4 are unused addresses in the subnet of Machines.
var FloatingIPv4 = map[int]string{1: "192.0.2.11", 2: "192.0.2.12", 3: "192.0.2.13"}

// NewSite starts everything. The nodes have no capability, and the helpers only their two.
func NewSite(t *testing.T, machines Machines, o SiteOpts) *Site {
	t.Helper()
	s := &Site{Machines: machines, Floating: o.Floating, Helpers: make(map[int]*Process), advertised: o.Advertised}

	// The path of a socket must be short.
	dir, err := os.MkdirTemp("", "site")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	WriteSecret(t, filepath.Join(dir, "token"), []byte(rand.Text()+rand.Text()))

	cluster, prepare := o.ClusterOpts, o.Prepare
	cluster.NoWait, cluster.Groups = true, 3
	cluster.Prepare = func(t *testing.T, n *Node) {
		s.place(n, dir)
		if prepare != nil {
			prepare(t, n)
		}
	}
	s.Cluster = NewClusterWith(t, cluster)

	t.Cleanup(s.end)
	for id := range s.Floating {
		s.StartHelper(id)
	}
	if !o.NoWait {
		s.WaitHealthyWithin(time.Minute)
	}
	return s
}

func (s *Site) place(n *Node, dir string) {
	n.RunOn(s.Machines[n.ID])
	n.Through = []string{"setpriv", "--bounding-set=-all", "--inh-caps=-all"}
	n.Settings = append(n.Settings, "raft.insecure=true", "admin.token_file="+filepath.Join(dir, "token"))
	if n.Witness {
		return
	}

	own := "PLAINTEXT://" + n.KafkaAddr()
	n.Settings = append(n.Settings, fmt.Sprintf("listeners=%s,APPS://:%d", own, AppsPort), "advertised_listeners="+own+",APPS://"+s.AppsAddr(n.ID))
	if s.Floating == nil {
		return
	}

	var entries []string
	for id, addr := range s.Floating {
		entries = append(entries, fmt.Sprintf("%d=%s", id, addr))
	}
	n.Settings = append(n.Settings, "floating.addresses="+strings.Join(entries, ","), fmt.Sprintf("floating.socket=%s/%d", dir, n.ID))
}

// AppsAddr is what a node advertises for APPS.
func (s *Site) AppsAddr(id int) string {
	host := s.Machines[id].Host
	for _, hosts := range []map[int]string{s.Floating, s.advertised} {
		if hosts[id] != "" {
			host = hosts[id]
		}
	}
	return net.JoinHostPort(host, strconv.Itoa(AppsPort))
}

// AppsSeeds are the bootstrap addresses of applications.
func (s *Site) AppsSeeds() (seeds []string) {
	for _, n := range s.Serving() {
		seeds = append(seeds, s.AppsAddr(n.ID))
	}
	return seeds
}

// StartHelper starts lockstep floating beside a node.
func (s *Site) StartHelper(id int) {
	s.T.Helper()
	n := s.Node(id)
	out, err := os.OpenFile(filepath.Join(n.Dir, "floating.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		s.T.Fatal(err)
	}
	defer out.Close()

	args := []string{"--bounding-set=-all,+net_admin,+net_raw", "--inh-caps=-all", cmp.Or(s.HelperBin, n.Bin), "floating", "--config", n.ConfFile()}
	for _, set := range n.Settings {
		args = append(args, "--set", set)
	}
	cmd := s.Machines[id].Command("setpriv", args...)
	cmd.Stdout, cmd.Stderr = out, out
	if s.Helpers[id], err = StartProcess(fmt.Sprintf("floating-%d", id), cmd); err != nil {
		s.T.Fatal(err)
	}
}

// Unplug takes a machine off the switch. Nobody is told, not even the machine.
func (all Machines) Unplug(t *testing.T, id int) {
	t.Helper()
	RunOn(t, all[0], fmt.Sprintf("ip link set port%d nomaster", id))
}

// Plug undoes Unplug.
func (all Machines) Plug(t *testing.T, id int) {
	t.Helper()
	RunOn(t, all[0], fmt.Sprintf("ip link set port%d master switch", id))
}

// PowerOff unplugs a machine, and ends all that runs there. Its disks keep what was written.
func (s *Site) PowerOff(id int) {
	s.T.Helper()
	s.Machines.Unplug(s.T, id)
	s.endHelper(id)
	s.TakeAway(s.Node(id))
}

// PowerOn undoes PowerOff.
func (s *Site) PowerOn(id int) {
	s.T.Helper()
	s.Machines.Plug(s.T, id)
	if s.Floating[id] != "" {
		s.StartHelper(id)
	}
	s.RestartNode(id)
}

// endHelper kills a helper, and removes what the kernel would forget at a reboot.
func (s *Site) endHelper(id int) {
	if s.Helpers[id] == nil {
		return
	}
	if err := s.Helpers[id].Kill9(); err != nil {
		s.T.Error(err)
	}
	for _, addr := range s.Floating {
		RunOn(s.T, s.Machines[id], "ip address flush dev eth0 to "+addr)
	}
}

func (s *Site) end() {
	for id := range s.Floating {
		s.endHelper(id)
	}
}

// Holders returns, for each node's floating address, those of the machines whose kernel has it.
func (s *Site) Holders(machines []int) (map[int][]int, error) {
	holders := make(map[int][]int)
	var errs error
	for _, m := range machines {
		out, err := s.Machines[m].Command("ip", "-brief", "address", "show", "dev", "eth0").Output()
		errs = errors.Join(errs, err)

		for id, addr := range s.Floating {
			if slices.ContainsFunc(strings.Fields(string(out)), func(word string) bool { return strings.HasPrefix(word, addr+"/") }) {
				holders[id] = append(holders[id], m)
			}
		}
	}
	return holders, errs
}
