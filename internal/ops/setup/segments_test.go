//go:build linux

package setup

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/types"

	"lockstep/configs"
	"lockstep/internal/sys/acl"
	"lockstep/internal/testkit/loadedtest"
)

const (
	newLogDir = "var/lib/lockstep-kafka"
	newDropIn = "etc/systemd/system/lockstep.service.d/lockstep-kafka.conf"
)

// installKafka prepares a new broker for a node that has a group. Only root can choose another than its own.
func (s *site) installKafka(id int32) (group int) {
	o := s.withKafka(id)
	o.Group = os.Getegid()
	if os.Geteuid() == 0 {
		o.Group = nobody.gid
	}
	must(Install(o))
	return o.Group
}

// wantSegments checks the key, the unit and the directory, which only work together.
func (s *site) wantSegments(id int32, want bool) {
	s.t.Helper()
	dir := s.onMachine(id, newLogDir)
	dropIn, _ := os.ReadFile(s.onMachine(id, newDropIn))

	key := must(configs.Load(s.installed(id, configFile), nil, nil)).Recovery.WriteSegments
	unit := strings.Contains(string(dropIn), "\nReadWritePaths=-"+dir+"\n")
	shared := exists(dir) && must(os.Stat(dir)).Mode() == os.ModeDir|os.ModeSetgid|0o775
	if key != want || unit != want || shared != want {
		s.t.Errorf("node %d with %q: key %t, unit %t, directory %t; want %t", id, s.Sets, key, unit, shared, want)
	}
}

func TestNewBrokerGetsSegments(t *testing.T) {
	for set, want := range map[string]bool{"log.level=debug": true, "recovery.rebuild=manual": true, segmentsKey + "=true": true, segmentsKey + "=false": false} {
		s := newSite(t, plainBroker)
		s.Sets = []string{set}
		group := s.create().installKafka(2)

		s.wantSegments(2, want)
		list := must(acl.Read(s.onMachine(2, newLogDir), 0))
		if slices.Contains(list, acl.Entry{Tag: acl.Group, Rights: 0o7, ID: uint32(group)}) != want {
			t.Errorf("%s: the node has the group %d, and the directory the ACL %v", set, group, list)
		}
		if got := must(configs.Load(s.installed(2, configFile), nil, nil)).Recovery.Rebuild; got != s.config(2).Recovery.Rebuild {
			t.Errorf("%s: recovery.rebuild has become %v", set, got)
		}

		before := contents(s.Root)
		must(Install(InstallOptions{Folder: s.file(2, ""), Group: group}))
		same(t, before, contents(s.Root))
	}
}

func TestOwnBrokerGetsNoSegmentsUntilTheExchange(t *testing.T) {
	s := newSite(t, plainBroker).create()
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: os.Getegid(), BrokerFile: s.Source.File}))
	s.wantSegments(1, false)

	s.installKafka(1)
	s.wantSegments(1, true)
}

func TestRerunGivesAnEarlierBrokerNoSegments(t *testing.T) {
	s := newSite(t, plainBroker).create()
	must(Install(s.withKafka(2)))

	// As 1.0.0 has left the machine.
	write(t, s.installed(2, configFile), string(must(os.ReadFile(s.file(2, configFile)))))
	if err := os.Remove(s.onMachine(2, newDropIn)); err != nil {
		t.Fatal(err)
	}

	s.installKafka(2)
	s.wantSegments(2, false)
}

// segmentsIn returns what a project's node has for segment files: the key, its groups and its broker's volumes.
func segmentsIn(p *types.Project, broker string) string {
	node := p.Services["lockstep"]
	node.Volumes = slices.DeleteFunc(slices.Clone(node.Volumes), func(v types.ServiceVolumeConfig) bool { return v.Target == "/.lockstep" })

	var shared []string
	for _, mine := range node.Volumes {
		for _, its := range p.Services[broker].Volumes {
			if mine.Source == its.Source {
				shared = append(shared, mine.Target)
			}
		}
	}
	return fmt.Sprint(node.Environment["LOCKSTEP_RECOVERY_WRITE_SEGMENTS"] != nil, node.GroupAdd, shared, len(node.Volumes))
}

func TestOnlyNewContainersGetSegments(t *testing.T) {
	const with, without = "true [0] [/var/lib/kafka/data] 3", "false [] [] 2"
	for name, c := range map[string]struct {
		sets        []string
		image, want string
	}{
		"by default":              {want: with},
		"forbidden":               {sets: []string{segmentsKey + "=false"}, want: without},
		"a volume with much else": {image: "bitnami/kafka:4.0", want: without},
	} {
		s := newComposeSite(t, shopCompose)
		s.Sets, s.BrokerImage = c.sets, c.image
		override := s.create().file(1, "compose.override.yaml")

		if got := segmentsIn(loadCompose(t, s.Source.File, override), "queue"); got != without {
			t.Errorf("%s: beside the user's broker: %s", name, got)
		}
		if got := segmentsIn(loadCompose(t, s.file(2, "compose.yaml")), "lockstep-broker"); got != c.want {
			t.Errorf("%s: on a new machine: %s, want %s", name, got, c.want)
		}

		write(t, override, string(must(os.ReadFile(override)))+string(must(os.ReadFile(s.file(1, "compose.exchange.yaml")))))
		if got := segmentsIn(loadCompose(t, s.Source.File, override), "queue"); got != c.want {
			t.Errorf("%s: after the exchange: %s, want %s", name, got, c.want)
		}
	}
}

// The command runs here as systemd would split it. deploy/systemd/check runs it under systemd.
func TestBrokersUnitGivesItTheLoadedFolders(t *testing.T) {
	s := newSite(t, plainBroker).create()
	must(Install(s.withKafka(2)))
	dropIn := s.onMachine(2, "etc/systemd/system/lockstep-kafka.service.d/loaded-files.conf")

	// As after an upgrade from a release without it.
	if err := os.Remove(dropIn); err != nil {
		t.Fatal(err)
	}
	must(Install(s.withKafka(2)))

	d := loadedtest.At(t, s.onMachine(2, newLogDir), loadedtest.OtherNode)
	d.Run(loadedtest.Chmod)
	_, command, _ := strings.Cut(string(must(os.ReadFile(dropIn))), "ExecStartPre=-+")

	// Neither a link nor a file outside a partition's folder says whose something is.
	d.Run(fmt.Sprintf("ln -s /etc/passwd waiting-0/partition.metadata && install -o %d /dev/null partition.metadata", loadedtest.OtherNode))
	d.Run(command)
	if !d.BrokerMayWrite() || d.Owner("waiting-0") != loadedtest.OtherNode {
		t.Errorf("the broker has not got just the loaded folder from %s", command)
	}
}
