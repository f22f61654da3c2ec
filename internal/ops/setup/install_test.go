package setup

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/testkit/testcert"
)

func (s *site) installed(id int32, name string) string {
	return (&Plan{Root: s.Root}).installed(Node{ID: id}, name)
}

func TestInstall(t *testing.T) {
	old := strings.ReplaceAll(plainBroker, "\n", "\r\n") + "security.inter.broker.protocol=\\\r\n  PLAINTEXT\r\n# caf\xe9\r\nlast=line\\"
	s := newSite(t, old).create()
	write(t, s.installed(1, configFile), string(must(os.ReadFile("../../../deploy/package/lockstep.yaml"))))
	write(t, s.file(1, ownCAKey), "put here by mistake")
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(s.Source.File, link); err != nil {
		t.Fatal(err)
	}
	o := InstallOptions{Folder: s.file(1, ""), BrokerFile: link, Group: os.Getgid()}
	must(Install(o))
	for name, want := range map[string]os.FileMode{configFile: 0o644, nodeCert: 0o644, nodeKey: 0o640, tokenFile: 0o640, scramFile: 0o640, "tls": 0o755} {
		if got := mode(s.installed(1, name)); got != want {
			t.Errorf("%s has the mode %o, want %o", name, got, want)
		}
	}
	if exists(s.installed(1, ownCAKey)) || mode(s.Source.File) != 0o600 || string(must(os.ReadFile(s.Source.File+backupSuffix))) != old {
		t.Error("a stray file is copied, or the broker's file has lost its mode or its copy")
	}
	want := kafkaconf.Collect(must(kafkaconf.Parse([]byte(old))))
	delete(want, "security.inter.broker.protocol")
	maps.Copy(want, s.lines(1))
	if got := must(kafkaconf.Read(s.Source.File)); !maps.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	before := contents(filepath.Dir(s.Source.File))
	if steps := must(Install(o)); !strings.Contains(steps, "in place already") {
		t.Errorf("repeated:\n%s", steps)
	}
	same(t, before, contents(filepath.Dir(s.Source.File)))
}

func TestInstallOverwritesOnlyIfAsked(t *testing.T) {
	s := newSite(t, plainBroker).create()
	write(t, s.installed(2, nodeKey), "an older key")
	before := contents(s.Root)
	o := InstallOptions{Folder: s.file(2, ""), Group: -1}
	_, err := Install(o)
	wantError(t, err, "exists and differs")
	same(t, before, contents(s.Root))
	o.Force = true
	must(Install(o))
	if string(must(os.ReadFile(s.installed(2, nodeKey+backupSuffix)))) != "an older key" || mode(s.installed(2, nodeKey)) != 0o600 {
		t.Error("the older key is lost, or the new one can be read")
	}
	_, err = Install(InstallOptions{Folder: s.Dir})
	wantError(t, err, "folder of one node")
}

// A new broker keeps the controller's listener with which it was formatted.
func TestInstallFitsTheBrokersController(t *testing.T) {
	s := newMixedSite(t, keystore(t, testcert.NewCA(t, "company"), "*.example")).create()
	own := "listeners=PLAINTEXT://:9092,QUORUM://:9099\ncontroller.listener.names=QUORUM\ncontroller.quorum.voters=7@127.0.0.1:9099\nearly.start.listeners=PLAINTEXT\n"
	o := InstallOptions{Folder: s.file(2, ""), Group: -1, BrokerFile: write(t, filepath.Join(t.TempDir(), "server.properties"), strings.ReplaceAll(own, "9099", "9094"))}
	_, err := Install(o)
	wantError(t, err, "the port of a listener for clients")
	same(t, map[string]string{s.Root: ""}, contents(s.Root))
	write(t, o.BrokerFile, own)
	must(Install(o))
	wantLines(t, must(kafkaconf.Read(o.BrokerFile)), `listeners=LOCKSTEP://127.0.0.1:19095,INTERNAL://127.0.0.1:19093,OUT-SIDE://127.0.0.1:19094,QUORUM://127.0.0.1:9099
listener.security.protocol.map=LOCKSTEP:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,OUT-SIDE:SASL_PLAINTEXT,QUORUM:SASL_PLAINTEXT
controller.listener.names=QUORUM
listener.name.quorum.sasl.enabled.mechanisms=PLAIN
listener.name.controller.sasl.enabled.mechanisms=
early.start.listeners=`)
}

func TestFailedChangesAreTakenBack(t *testing.T) {
	dir := t.TempDir()
	write(t, filepath.Join(dir, "a"), "old")
	write(t, filepath.Join(dir, "z/file"), "in the way")
	before := contents(dir)
	// The first fails while it replaces, the second while it writes.
	for _, last := range []string{"z", "z/file/below"} {
		if err := apply(tree{"a": []byte("new"), "b/c/d": nil, last: nil}.changes(dir), 0o700); err == nil {
			t.Errorf("%s was written", last)
		}
		same(t, before, contents(dir))
	}
}

func TestAdd(t *testing.T) {
	s := newMixedSite(t, keystore(t, testcert.NewCA(t, "company"), "*.example")).create()
	before := contents(s.Dir)
	_, err := Add(s.Dir, "kafka-2.example", false, s.Certificates)
	wantError(t, err, "node 2 already")
	same(t, before, contents(s.Dir))
	if steps := must(Add(s.Dir, "kafka-4.example", false, s.Certificates)); !strings.Contains(steps, "members add 4 --address kafka-4.example:7400") {
		t.Errorf("the steps:\n%s", steps)
	}
	must(Add(s.Dir, "small.example", true, s.Certificates))
	after := contents(s.Dir)
	for path, text := range before {
		if after[path] != text && filepath.Base(path) != planFile && path != s.file(1, configFile) {
			t.Errorf("%s has changed", path)
		}
	}
	for _, name := range []string{tokenFile, scramFile, caFile, listenerCert} {
		if after[s.file(4, name)] != after[s.file(2, name)] {
			t.Errorf("node 4 has another %s", name)
		}
	}
	c := s.config(4)
	wantText(t, "[1] 4 SASL_SSL true", c.Raft.Founders, len(c.Raft.Peers), c.Listeners[1].SecurityProtocol(), s.config(5).Node.Witness)
	wantLines(t, s.lines(4), "super.users="+s.lines(2)["super.users"])
	_, err = Add(t.TempDir(), "a", false, s.Certificates)
	wantError(t, err, "--dir must be")
}

func TestRenew(t *testing.T) {
	s := newSite(t, plainBroker).create()
	o := InstallOptions{Folder: s.file(2, ""), Group: os.Getgid(), Certificates: true}
	_, err := Install(o)
	wantError(t, err, "is not installed")
	must(Install(InstallOptions{Folder: o.Folder, Group: o.Group}))
	write(t, s.installed(2, configFile), string(must(os.ReadFile(s.file(2, configFile))))+"reads: "+configs.ReadsLinearizable)
	before := contents(s.Root)
	must(Renew(s.Dir, s.Certificates, ClientNames{}))
	must(Install(o))
	for path, text := range contents(s.Root) {
		if renewed := path == s.installed(2, nodeCert) || path == s.installed(2, nodeKey); renewed == (before[path] == text) {
			t.Errorf("%s: changed is %t", path, !renewed)
		}
	}
	if got := mode(s.installed(2, nodeKey)); got != 0o640 {
		t.Errorf("the new key has the mode %o", got)
	}
}

func TestStepsNameMigrate(t *testing.T) {
	s := newSite(t, plainBroker).create()
	for _, steps := range []string{s.steps, must(Install(InstallOptions{Folder: s.file(1, ""), Group: os.Getgid()}))} {
		if !strings.Contains(steps, "sudo lockstep migrate "+s.file(1, "")+"\n") || strings.Contains(steps, "cut-off") {
			t.Errorf("the steps do not name lockstep migrate alone:\n%s", steps)
		}
	}
	if !strings.Contains(s.steps, "https://kafka-1.example:7501/\n") {
		t.Errorf("the steps lack the status page:\n%s", s.steps)
	}
}

func TestStepsByHandRunTheDoctorJustBeforeTheRestart(t *testing.T) {
	s := newSite(t, plainBroker).create()
	steps := must(Install(InstallOptions{Folder: s.file(1, ""), BrokerFile: s.Source.File, Group: os.Getgid()}))
	for _, want := range []string{"lockstep doctor --cut-off && ", "lockstep cut-off systemctl restart kafka", "at a reboot"} {
		if !strings.Contains(steps, want) {
			t.Errorf("the steps lack %q:\n%s", want, steps)
		}
	}
}
