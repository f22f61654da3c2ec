package floating

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestRestartedOwnerKnowsItsStandIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		owner := s.machines[1]
		s.machines[3].endHelper() // like a witness, node 3 then never stands in
		owner.killNode()
		s.wait(5 * time.Second)

		s.change(func() { owner.cutOff = true })
		owner.startNode()
		s.wait(10 * time.Second)
		s.change(func() { s.machines[2].unplugged, owner.cutOff = true, false })
		s.wantHolders(5*time.Second, "when the stand-in has lost its power", 1, 1, 3)
	})
}

func TestRestartedNodesKnowAMemberThatIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		s.change(func() { s.machines[1].cutOff = true })
		s.wait(10 * time.Second)
		for _, id := range []int32{2, 3} {
			s.machines[id].killNode()
			s.machines[id].startNode()
			s.wait(10 * time.Second)
		}

		s.change(func() { s.machines[1].unplugged = true })
		s.wantHolders(5*time.Second, "when it has lost its power too", 2, 2, 3)
	})
}

func TestMembersAreSavedOnlyWhenTheyChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := runningSubnet(t)
		m := s.machines[1]
		m.killNode()
		path := filepath.Join(m.dataDir, membersFile)
		past := time.Unix(1, 0)
		if err := os.Chtimes(path, past, past); err != nil {
			t.Fatal(err)
		}

		m.startNode()
		s.wantHolders(time.Minute, "after a restart", 1, 2, 3)
		if info, err := os.Stat(path); err != nil || !info.ModTime().Equal(past) {
			t.Errorf("the file was written again, or is missing: %v", err)
		}
	})
}

func TestMissingDataDirIsNotCreated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSubnet(t)
		m := s.machines[1]
		m.dataDir = filepath.Join(m.dataDir, "moved")
		s.startAll()
		s.wantHolders(time.Second, "without data_dir", 1, 2, 3)

		if _, err := os.Stat(m.dataDir); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("data_dir exists: %v", err)
		}
	})
}

// FuzzMembersFile: whatever the file has, the node learns the members again, and saves only those of floating.addresses.
func FuzzMembersFile(f *testing.F) {
	for _, seed := range []string{"", "null", "[]", `{"2":"02:00`, `{"2":7}`, `{"1":"02:00:00:00:00:01","9":"02:00:00:00:00:09"}`} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, raw []byte) {
		cfg := configOf(1)
		cfg.DataDir = t.TempDir()
		if err := os.WriteFile(filepath.Join(cfg.DataDir, membersFile), raw, 0o600); err != nil {
			t.Fatal(err)
		}

		m := loadMemberMACs(cfg, hclog.NewNullLogger())
		m.record(2, mac(foreign).String())
		m.record(2, mac(2).String())
		m.save(m.toSave.Get())

		m = loadMemberMACs(cfg, hclog.NewNullLogger())
		if !m.has(mac(2).String()) || m.byNode[9] != "" {
			t.Errorf("after a restart the node knows %v", m.byNode)
		}
	})
}
