package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFirstNodeIsCheckedBeforeItIsInstalled(t *testing.T) {
	s := newSite(t, securedBroker).givingUp(perAddress).create()
	before := contents(s.Root)
	node := must(OpenFirstNode(InstallOptions{Folder: s.file(1, ""), Group: -1}))

	cfg := must(node.ConfigToCheck())
	if err := TryFiles(cfg.Admin.TokenFile, cfg.Raft.TLS.KeyFile, cfg.Broker.SASL.PasswordFile); err != nil {
		t.Error(err)
	}
	same(t, before, contents(s.Root))

	if err := node.Install(); err != nil {
		t.Fatal(err)
	}
	if cfg := must(node.ConfigToCheck()); cfg.Admin.TokenFile != s.installed(1, tokenFile) || s.brokerFile().IsMigrated() {
		t.Errorf("the token is %s, and the broker's file is\n%s", cfg.Admin.TokenFile, s.brokerFile().raw)
	}
}

func TestFirstNodeKeepsAnEditedConfiguration(t *testing.T) {
	s := newSite(t, plainBroker).create()
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1}))
	file := s.installed(1, configFile)
	edited := string(must(os.ReadFile(file))) + "reads: linearizable\n"
	write(t, file, edited)

	node := must(OpenFirstNode(InstallOptions{Folder: s.file(1, ""), Group: -1}))
	if err := node.Install(); err != nil || node.Config().Reads != "linearizable" || string(must(os.ReadFile(file))) != edited {
		t.Errorf("reads is %q: %v", node.Config().Reads, err)
	}
}

func TestOnlyTheFirstNodeMigrates(t *testing.T) {
	s := newSite(t, plainBroker).create()
	_, err := OpenFirstNode(InstallOptions{Folder: s.file(2, ""), Group: -1})
	wantError(t, err, "takes over no broker")
}

func TestClusterOfOneGetsItsBackupDirectory(t *testing.T) {
	s := newSite(t, plainBroker)
	dir := filepath.Join(t.TempDir(), "all backups", "100%")
	s.Names, s.Sets = s.Names[:1], []string{"backup.to=" + dir}
	s.create()
	must(Install(InstallOptions{Folder: s.file(1, ""), Group: -1}))

	dropIn := string(must(os.ReadFile(NodeDropIn(s.installed(1, configFile), "backup-directory.conf").path)))
	if !strings.Contains(dropIn, "\nReadWritePaths=\"-"+dir+"%\"\n") || mode(dir) != 0o750 {
		t.Errorf("the directory has the mode %s, and the unit gets\n%s", mode(dir), dropIn)
	}

	must(Add(s.Dir, "kafka-2.example", false, s.Certificates))
	if b := s.config(2).Backup; b.To != "" || exists(s.file(2, backupKeyFile)) {
		t.Errorf("the second machine would begin another store: %+v", b)
	}
}

func TestSharedBackupDirectoryIsNotMade(t *testing.T) {
	s := newSite(t, plainBroker)
	dir := filepath.Join(t.TempDir(), "share")
	s.Sets = []string{"backup.to=" + dir}
	must(Install(InstallOptions{Folder: s.create().file(2, ""), Group: -1}))

	if exists(dir) || !exists(NodeDropIn(s.installed(2, configFile), "backup-directory.conf").path) {
		t.Error("the share must be the operator's to mount, and the unit must be able to write it")
	}
}
