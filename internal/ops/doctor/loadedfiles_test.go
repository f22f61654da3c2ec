package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/testkit/loadedtest"
	"lockstep/internal/testkit/testaddr"
)

func TestLoadedFilesOfAStoppedBroker(t *testing.T) {
	d := loadedtest.New(t, loadedtest.OtherNode)
	stopped := broker.NewAdmin(broker.Config{BootstrapServer: testaddr.Local().Free(t)})
	defer stopped.Close()

	cfg := configs.Config{DataDir: t.TempDir()}
	cfg.Recovery.WriteSegments = true
	put := func(name, text string) {
		if err := os.WriteFile(filepath.Join(cfg.DataDir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	check := loadedFilesCheck(cfg, stopped)

	put("identity.json", "{}")
	has(t, check.Run(t.Context()), Unknown, "log directories are not known")

	put("log-dirs.json", fmt.Sprintf("[%q]", d.Path))
	has(t, check.Run(t.Context()), OK, "may write the 1 folders")

	d.Run(loadedtest.Chmod)
	found := check.Run(t.Context())
	has(t, found, Error, "may not write orders-0 in "+d.Path)
	if want := fmt.Sprintf("as root, run chown -R %d %s/", loadedtest.Broker, d.Path); found[0].Next != want {
		t.Errorf("%+v", found)
	}
}
