package loaded

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/acl"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/loadedtest"
)

const thisNode = 0

var harms = map[string]string{"chmod": loadedtest.Chmod, "tar": loadedtest.PlainTar, "chmod of files": "chmod 644 orders-0/0.log"}

// guard starts a Guard, and returns after its first check.
func guard(t *testing.T, dataDir string, dirs ...string) (_ *Guard, stop func()) {
	ctx, stop := context.WithCancel(t.Context())
	g := NewGuard(dataDir, dirs, hclog.NewNullLogger())
	go g.Run(ctx)
	synctest.Wait()
	return g, stop
}

func runScript(t *testing.T, d loadedtest.Dir, script string) {
	t.Helper()
	before := d.BrokerMayWrite()
	d.Run(script)
	if !before || d.BrokerMayWrite() {
		t.Fatalf("%s has not taken a right that the broker had (%t)", script, before)
	}
}

func awaitCheck(t *testing.T) {
	watch.Pause(t.Context(), shortestPause)
	synctest.Wait()
}

func TestGuardRestoresTheBrokersPermission(t *testing.T) {
	for name, script := range harms {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := loadedtest.New(t, thisNode)
				g, _ := guard(t, t.TempDir(), d.Path)
				runScript(t, d, script)

				awaitCheck(t)
				if problems, warnings := finding.Messages(g.Findings()); !d.BrokerMayWrite() || problems != nil || warnings != nil {
					t.Errorf("the broker may write: %t; %q, %q", d.BrokerMayWrite(), problems, warnings)
				}
			})
		})
	}
}

func TestGuardGrantsNothingToOtherUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := loadedtest.New(t, thisNode)
		d.Run(loadedtest.PlainTar + " && chmod -R g+w,o+w . && " + loadedtest.Chmod)
		guard(t, t.TempDir(), d.Path)

		list, err := acl.Read(filepath.Join(d.Path, "orders-0"), 0)
		group, _ := list.Rights(acl.OwnGroup, 0)
		others, _ := list.Rights(acl.Others, 0)
		if err != nil || !d.BrokerMayWrite() || group != 0o5 || others != 0o5 {
			t.Errorf("the folder has %v: %v", list, err)
		}
	})
}

func TestGuardNeedsNoRunningBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, dataDir := loadedtest.New(t, thisNode), t.TempDir()
		g, stop := guard(t, dataDir)
		g.SetDirs([]string{d.Path})
		awaitCheck(t)
		stop()

		runScript(t, d, loadedtest.Chmod)
		guard(t, dataDir)
		if !d.BrokerMayWrite() {
			t.Error("after its restart, the node does not find the log directory")
		}
	})
}

func TestGuardReportsWhatItCannotRepair(t *testing.T) {
	for name, script := range harms {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := loadedtest.New(t, loadedtest.OtherNode)
				g, _ := guard(t, t.TempDir(), d.Path)
				if problems, warnings := finding.Messages(g.Findings()); problems != nil || warnings != nil {
					t.Fatalf("before: %q, %q", problems, warnings)
				}

				runScript(t, d, script)
				awaitCheck(t)
				problems, _ := finding.Messages(g.Findings())
				what, command, _ := strings.Cut(strings.Join(problems, "\n"), "run ")
				if !strings.Contains(what, "write orders-0 in "+d.Path) {
					t.Fatalf("%q", problems)
				}

				d.Run(command)
				awaitCheck(t)
				if problems, _ := finding.Messages(g.Findings()); problems != nil || !d.BrokerMayWrite() {
					t.Errorf("after %s: %q", command, problems)
				}
			})
		})
	}
}

func TestGroupPermissionIsSufficient(t *testing.T) {
	d := loadedtest.New(t, loadedtest.OtherNode)
	d.Run(fmt.Sprint(loadedtest.PlainTar, " && chgrp -R ", loadedtest.Broker, " ."))
	if r := Examine(d.Path); r.Folders != 1 || r.DeniedFolders != nil || !d.BrokerMayWrite() {
		t.Errorf("%+v", r)
	}
}

func TestHandOverEndsTheNeedForAnACL(t *testing.T) {
	d := loadedtest.New(t, loadedtest.OtherNode)
	d.Run(fmt.Sprintf("touch elsewhere && ln -s ../elsewhere orders-0/link && chown -h %d orders-0/link", loadedtest.OtherNode))
	if n, err := HandOver(d.Path); n != 1 || err != nil {
		t.Fatalf("%d folders: %v", n, err)
	}

	d.Run(loadedtest.Chmod + " && " + loadedtest.PlainTar)
	if !d.BrokerMayWrite() || d.Owner("waiting-0") != loadedtest.OtherNode || d.Owner("elsewhere") != 0 {
		t.Error("the broker has not got just the loaded folder")
	}
}

func TestCommandQuotesAnyPath(t *testing.T) {
	if got := (Report{Dir: "/a b/it's", Broker: 7}).Command(); got != `chown -R 7 '/a b/it'\''s/'` {
		t.Error(got)
	}
}
