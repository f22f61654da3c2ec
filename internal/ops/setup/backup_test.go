package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
)

func TestInitSaysThatThereIsNoBackup(t *testing.T) {
	for want, sets := range [][]string{{"backup.to=/mnt/backup"}, nil} {
		s := newSite(t, plainBroker)
		s.Sets = sets
		s.create()
		if strings.Count(s.steps, "There is no backup") != want {
			t.Errorf("with %q:\n%s", sets, s.steps)
		}
	}
}

func TestAllNodesGetOneKeyOfTheBackup(t *testing.T) {
	s := newComposeSite(t, shopCompose)
	s.Names, s.Witness, s.Sets = s.Names[:2], "small.example", []string{"backup.to=s3://acme/kafka"}
	if err := s.try(); err != nil {
		t.Fatal(err)
	}
	must(Add(s.Dir, "kafka-4.example", false, s.Certificates))
	key := string(must(os.ReadFile(filepath.Join(s.Dir, backupKeyFile))))
	for _, folder := range []string{"node-1", "node-2", "node-4"} {
		b := must(configs.Load(filepath.Join(s.Dir, folder, configFile), nil, nil)).Backup
		if b.To != "s3://acme/kafka" || filepath.Base(b.KeyFile) != backupKeyFile || len(key) < 32 || string(must(os.ReadFile(filepath.Join(s.Dir, folder, backupKeyFile)))) != key {
			t.Errorf("%s: %+v", folder, b)
		}
	}
	if exists(filepath.Join(s.Dir, "node-3", backupKeyFile)) || !strings.Contains(s.steps, "Without backup.key") || !strings.Contains(s.steps, "credentials for the bucket") {
		t.Errorf("the witness has the key, or the steps lack a note:\n%s", s.steps)
	}
}
