package setup

import (
	"debug/elf"
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/internal/ops/container"
)

// staticFile writes the header of a static program, and a text that tells it from others.
func staticFile(t *testing.T, text string) string {
	header := elf.Header64{Ident: [16]byte{0x7f, 'E', 'L', 'F', 2, 1, 1}, Version: 1}
	return write(t, filepath.Join(t.TempDir(), "lockstep"), string(must(binary.Append(nil, binary.LittleEndian, header)))+text)
}

func TestNewProgramReachesTheContainersWithoutTheFolder(t *testing.T) {
	s := newComposeSite(t, shopCompose).create()
	for id := int32(1); id <= 2; id++ {
		e := &fakeEngine{images: map[string]string{}}
		must(Install(InstallOptions{Folder: s.file(id, ""), Group: -1, Engine: e.run, Program: staticFile(t, "old")}))
		old := e.images[container.NodeImage]
		if err := os.RemoveAll(s.file(id, "")); err != nil {
			t.Fatal(err)
		}

		for range 2 {
			must(InstallProgram(s.onMachine(id, usualConfig), InstallOptions{Group: -1, Engine: e.run, Program: staticFile(t, "new")}))
			if e.images[container.NodeImage] == old || e.images[container.PreviousImage] != old {
				t.Errorf("machine %d has %v", id, e.images)
			}
		}
	}

	if !strings.HasSuffix(textOf(s.onMachine(1, "usr/local/lib/lockstep/relay")), "new") || mode(s.onMachine(2, "etc/lockstep/compose.yaml")) != 0o600 {
		t.Error("the relay is old, or the Compose file is not installed as a secret")
	}
}

func TestUpgradeOfWhatTheLastReleaseInstalled(t *testing.T) {
	s := newComposeSite(t, shopCompose)
	s.Image = "lockstep:1.0.0"
	must(Install(InstallOptions{Folder: s.create().file(2, ""), Group: -1}))
	installed := s.onMachine(2, "etc/lockstep/compose.yaml")
	if err := os.Remove(installed); err != nil {
		t.Fatal(err)
	}

	e := &fakeEngine{images: map[string]string{s.Image: "{}"}}
	o := InstallOptions{Group: -1, Engine: e.run, Program: staticFile(t, "new")}
	config := s.onMachine(2, usualConfig)
	_, err := InstallProgram(config, o)
	wantError(t, err, "copy node-2/compose.yaml")

	e.start("lockstep", "LOCKSTEP_CONFIG="+config, write(t, s.file(2, "compose.yaml"), s.ofRelease("compose.yaml")))
	must(InstallProgram(config, o))
	node := loadCompose(t, installed).Services["lockstep"]
	if node.Image != container.NodeImage || node.PullPolicy != "never" || e.images[s.Image] == "{}" || e.images[s.Image] != e.images[node.Image] {
		t.Errorf("%v\n%s", e.images, textOf(installed))
	}
}

func TestImageOfTheUserIsNotReplaced(t *testing.T) {
	s := newComposeSite(t, shopCompose)
	s.Image = "own"
	e := &fakeEngine{images: map[string]string{"own": "{}"}}

	said := must(Install(InstallOptions{Folder: s.create().file(2, ""), Group: -1, Engine: e.run, Program: staticFile(t, "new")}))
	if e.images["own"] != "{}" || !strings.Contains(said, "does not get this program") {
		t.Errorf("%v\n%s", e.images, said)
	}
}
