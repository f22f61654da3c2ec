//go:build linux

package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/adopt/leaving"
	"lockstep/internal/backup/format"
)

// newOnlyNode writes the folder of a cluster of one with a backup.
func newOnlyNode(t *testing.T) *site {
	s := newSite(t, plainBroker)
	s.Names = s.Names[:1]
	s.Sets = []string{"backup.to=" + filepath.Join(s.Root, "local")}
	return s.create()
}

func (s *site) installedConfig() configs.Config {
	return must(configs.Load(s.installed(1, configFile), nil, nil))
}

func TestAddingMachinesKeepsTheOperatorsEdits(t *testing.T) {
	for name, layout := range map[string]*strings.Replacer{
		"as init wrote it":     strings.NewReplacer(),
		"Windows line endings": strings.NewReplacer("\n", "\r\n"),
		"another indentation":  strings.NewReplacer("    - {id", "  - {id"),
	} {
		t.Run(name, func(t *testing.T) {
			s := newOnlyNode(t)
			o := InstallOptions{Folder: s.file(1, ""), Group: -1}
			must(Install(o))
			share := filepath.Join(s.Root, "share")
			edited := strings.Replace(string(must(os.ReadFile(s.installed(1, configFile)))), filepath.Join(s.Root, "local"), share, 1)
			write(t, s.installed(1, configFile), layout.Replace(edited+"# Our share.\nlog: {level: debug}\n"))
			write(t, s.installed(1, backupKeyFile), "a rotated key")

			must(Add(s.Dir, "kafka-2.example", false, s.Certificates))
			must(Add(s.Dir, "kafka-3.example", false, s.Certificates))
			steps := must(Install(o))
			if cfg := s.installedConfig(); cfg.Backup.To != share || len(cfg.Raft.Peers) != 3 || !strings.Contains(steps, "has other settings") {
				t.Errorf("backup.to is %s, the peers are %v, and the steps are:\n%s", cfg.Backup.To, cfg.Raft.Peers, steps)
			}
			for file, want := range map[string]string{
				s.installed(1, configFile):    "# Our share.",
				s.installed(1, backupKeyFile): "a rotated key",
				s.onMachine(1, "etc/systemd/system/lockstep.service.d/backup-directory.conf"): share,
			} {
				if text := string(must(os.ReadFile(file))); !strings.Contains(text, want) {
					t.Errorf("%s lacks %q:\n%s", file, want, text)
				}
			}

			o.Force = true
			must(Install(o))
			if s.installedConfig().Backup.To == share {
				t.Error("--force does not install the folder's file")
			}
		})
	}
}

func TestUneditedFileGetsNoNote(t *testing.T) {
	s := newOnlyNode(t)
	o := InstallOptions{Folder: s.file(1, ""), Group: -1}
	must(Install(s.withKafka(1)))
	must(Add(s.Dir, "kafka-2.example", false, s.Certificates))
	must(Add(s.Dir, "kafka-3.example", false, s.Certificates))
	if steps := must(Install(o)); strings.Contains(steps, "has other settings") {
		t.Errorf("the steps:\n%s", steps)
	}
}

func TestOnlyNodeIsAdvisedNeitherToExchangeNorToDrain(t *testing.T) {
	s := newOnlyNode(t)
	wantSteps := func(steps, want string) {
		t.Helper()
		if !strings.Contains(steps, want) || strings.Contains(steps, "exchange begin") || strings.Contains(steps, "drain") {
			t.Errorf("the steps lack %q, or need another node:\n%s", want, steps)
		}
	}

	o := s.withKafka(1)
	wantSteps(must(Install(o)), "restore --all")
	wantSteps(must(Install(o)), "restore --all")

	write(t, filepath.Join(s.installedConfig().DataDir, "identity.json"), "{}")
	wantSteps(must(Install(o)), "no other broker could fill")

	o.Folder = ""
	o.NewBroker.Kafka = unpackedKafka(t, "4.4.0")
	wantSteps(must(UpgradeKafka(s.installed(1, configFile), o)), "  systemctl restart lockstep-kafka\n")
}

func needRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files to another user")
	}
}

func wantOwner(t *testing.T, uid int, files ...string) {
	t.Helper()
	for _, file := range files {
		if got := ownerOf(must(os.Lstat(file))).uid; got != uid {
			t.Errorf("%s belongs to the user %d, want %d", file, got, uid)
		}
	}
}

func TestOnlyTheClustersBackupChangesItsOwner(t *testing.T) {
	needRoot(t)
	store, node := t.TempDir(), account{1234, 1234}
	other := write(t, filepath.Join(store, format.ClusterFolder("other", 1), "point"), "")
	if err := GiveBackup(store, "shop", node.uid, node.gid); err != nil {
		t.Fatal(err)
	}
	wantOwner(t, 0, store, other)

	point := write(t, filepath.Join(store, format.ClusterFolder("shop", 1), "generation", "point"), "")
	if err := GiveBackup(store, "shop", node.uid, node.gid); err != nil {
		t.Fatal(err)
	}
	wantOwner(t, node.uid, store, point, filepath.Dir(point))
	wantOwner(t, 0, other)
}

func TestFoldersBelongToTheCallerOfSudo(t *testing.T) {
	needRoot(t)
	t.Setenv("SUDO_UID", "1234")
	t.Setenv("SUDO_GID", "1234")
	s := newOnlyNode(t)
	wantAll := func() {
		t.Helper()
		for file := range contents(s.Dir) {
			wantOwner(t, 1234, file)
		}
	}
	wantAll()

	t.Setenv("SUDO_UID", "4321") // a colleague
	must(Add(s.Dir, "kafka-2.example", false, s.Certificates))
	wantAll()
	must(Renew(s.Dir, s.Certificates, ClientNames{}))
	wantAll()
}

func TestNodeStandsBeforeItsBrokerUntilItHasLeft(t *testing.T) {
	const enabled = "etc/systemd/system/multi-user.target.wants/lockstep.service"
	for name, c := range map[string]struct {
		isEnabled bool
		dataDir   map[string]string
		config    string
		mark      string
		want      bool
	}{
		"never started":           {},
		"data_dir is lost":        {isEnabled: true, want: true},
		"damaged and disabled":    {dataDir: map[string]string{"identity.json": "damaged"}, want: true},
		"broken configuration":    {isEnabled: true, config: "node: [", want: true},
		"the package's template":  {isEnabled: true, config: "node: {id: }"},
		"a witness":               {isEnabled: true, config: "node: {id: 1, witness: true}"},
		"leaving is not finished": {isEnabled: true, dataDir: map[string]string{leaving.FileName: `{"stage":"closed","kept":1}`}, want: true},
		"it has left by force":    {isEnabled: true, mark: `{"stage":"left","kept":1}`},
		"it has left":             {isEnabled: true, dataDir: map[string]string{leaving.FileName: `{"stage":"left","kept":2}`}},
	} {
		s := newOnlyNode(t)
		must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1}))
		for file, text := range c.dataDir {
			write(t, filepath.Join(s.installedConfig().DataDir, file), text)
		}
		if c.isEnabled {
			write(t, s.onMachine(1, enabled), "")
		}
		if c.mark != "" {
			write(t, s.installed(1, configFile+".left"), c.mark)
		}
		if c.config != "" {
			write(t, s.installed(1, configFile), c.config)
		}
		if got := StandsBeforeBroker(s.installed(1, configFile)); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
