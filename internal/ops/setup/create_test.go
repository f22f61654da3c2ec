package setup

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/security/tlsfiles"
	"lockstep/internal/testkit/testdir"
)

// plainBroker has the listeners of the file that Kafka ships.
const plainBroker = `process.roles=broker,controller
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
`

// site is an operator's directory and the roots of its machines.
type site struct {
	t *testing.T
	*Options
	steps string
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func write(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// newSite plans three machines. Their broker is only read from its file.
func newSite(t *testing.T, brokerFile string) *site {
	return &site{t: t, Options: &Options{
		Dir: filepath.Join(testdir.InMemory(t), "cluster"), Root: testdir.InMemory(t), ClusterID: "MkU3OEVBNTcwNTJENDM2Qk",
		Names: []string{"kafka-1.example", "kafka-2.example", "kafka-3.example"}, RaftPort: 7400, AdminPort: 7501, PortOffset: 10000,
		Life: 730 * day, Source: Source{Offline: true, File: write(t, filepath.Join(testdir.InMemory(t), "server.properties"), brokerFile)},
	}}
}

func (s *site) try() error {
	if err := s.Check(); err != nil {
		return err
	}
	b, err := ReadBroker(s.t.Context(), s.Source)
	if err == nil {
		s.steps, err = Create(*s.Options, b)
	}
	return err
}

func (s *site) create() *site {
	s.t.Helper()
	if err := s.try(); err != nil {
		s.t.Fatal(err)
	}
	return s
}

func (s *site) file(id int32, name string) string {
	return filepath.Join(s.Dir, Node{ID: id}.Folder(), name)
}

func (s *site) config(id int32) configs.Config {
	s.t.Helper()
	cfg, err := configs.Load(s.file(id, configFile), nil, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	return cfg
}

func (s *site) lines(id int32) kafkaconf.Properties {
	return must(kafkaconf.Read(s.file(id, brokerFile)))
}

// contents returns all files below a directory, and its directories without content.
func contents(dir string) map[string]string {
	all := map[string]string{}
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // it never fails
		raw, _ := os.ReadFile(path)
		all[path] = string(raw)
		return nil
	})
	return all
}

func mode(path string) fs.FileMode { return must(os.Stat(path)).Mode().Perm() }

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want an error with %q", err, text)
	}
}

func TestSafeByDefault(t *testing.T) {
	s := newSite(t, plainBroker)
	s.Names, s.Witness = s.Names[:2], "[2001:DB8::3]"
	s.create()
	caKey, keys := must(os.ReadFile(filepath.Join(s.Dir, ownCAKey))), map[string]bool{}
	for path, text := range contents(s.Dir) {
		if mode(path)&0o077 != 0 {
			t.Errorf("%s has the mode %o", path, mode(path))
		}
		if filepath.Dir(path) != s.Dir && bytes.Contains([]byte(text), caKey) {
			t.Errorf("%s has the CA's key", path)
		}
	}
	roots := must(tlsfiles.ReadAuthorities(filepath.Join(s.Dir, ownCA)))
	for i, host := range []string{"kafka-1.example", "kafka-2.example", "2001:db8::3"} {
		n := Node{ID: int32(i + 1)}
		cfg, pair := s.config(n.ID), must(tls.LoadX509KeyPair(s.file(n.ID, nodeCert), s.file(n.ID, nodeKey)))
		if !cfg.Raft.TLS.Enabled() || !cfg.Admin.TLS.Enabled() || cfg.Admin.TokenFile == "" || cfg.Admin.TLS.CAFile != "" || cfg.Node.Witness != (i == 2) ||
			len(cfg.Raft.Founders) != 1 || cfg.Raft.Peers[2].Address != "[2001:db8::3]:7400" {
			t.Errorf("node %d: %+v", n.ID, cfg)
		}
		for _, name := range []string{host, n.peerName()} {
			if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
				t.Errorf("node %d: %v", n.ID, err)
			}
		}
		keys[string(pair.Leaf.RawSubjectPublicKeyInfo)] = true
	}
	if len(keys) != 3 || exists(s.file(3, scramFile)) || exists(s.file(3, brokerFile)) {
		t.Errorf("%d keys; or the witness has files of a broker", len(keys))
	}
	for _, want := range []string{"members set --wait 24h --witness 3", "'[2001:db8::3]:'", "listeners=PLAINTEXT://127.0.0.1:19092,CONTROLLER://localhost:9093"} {
		if !strings.Contains(s.steps, want) {
			t.Errorf("the steps lack %q:\n%s", want, s.steps)
		}
	}
}

func TestNewClusterIsFoundedByAll(t *testing.T) {
	s := newSite(t, "")
	s.New, s.Source.File, s.ClusterID, s.Sets = true, "", "", []string{"raft.groups=1", "node.rack=a: #b\nc"}
	cfg := s.create().config(3)
	if len(cfg.Raft.Founders) != 3 || cfg.Topics.Adopt != configs.AdoptAsk || cfg.Raft.Groups != 1 || cfg.Node.Rack != "a: #b\nc" {
		t.Errorf("%+v", cfg)
	}
}

// Whatever is refused leaves no file behind.
func TestMistakes(t *testing.T) {
	names := func(names ...string) func(*site) { return func(s *site) { s.Names = names } }
	file := func(text string) func(*site) { return func(s *site) { write(t, s.Source.File, text) } }
	for _, tt := range []struct {
		edit func(*site)
		want string
	}{
		{names("a\nraft: {insecure: true}"), "neither a DNS name"}, {names("../x"), "neither"}, {names("$(id)"), "neither"}, {names("-oX"), "neither"},
		{names("*.example"), "neither"}, {names("a,b"), "neither"}, {names("a:9092"), "without a port"}, {names("10.0.0.256"), "neither"}, {names(""), "neither"},
		{names("0.0.0.0"), "not an address"}, {names("fe80::1%eth0"), "not an address"},
		{names("a.example", "A.Example."), "node 1 already"}, {names("a", "localhost"), "cannot reach each other"},
		{names("lockstep-node-2", "b"), "order of their numbers"},
		{func(s *site) { s.Names, s.Witness = s.Names[:1], "w" }, "two machines with a broker"},
		{func(s *site) { s.Sets = []string{"raft.grups=1"} }, "did you mean raft.groups"},
		{func(s *site) { s.Sets = []string{"raft.groups=999"} }, "would refuse its configuration"},
		{func(s *site) { s.Sets = []string{"node.id=1"} }, "changes the id"},
		{func(s *site) { s.Root += "/{id}" }, "place of its certificates"},
		{func(s *site) { s.ClusterID = "a b" }, "not a plain name"},
		{func(s *site) { s.ClusterID = "" }, "--cluster-id"},
		{func(s *site) { s.RaftPort = 9093 }, "another --raft-port"},
		{func(s *site) { s.Listeners = []string{"CONTROLLER"} }, "no such listener"},
		{file("bootstrap.servers=a:1"), "server.properties"},
		{file("listeners=PLAINTEXT://localhost:9092\nauthorizer.class.name=A"), "--listeners PLAINTEXT opens"},
		{file("listeners=SSL://:1,SASL_SSL://:2\nssl.client.auth=required"), "choose with --listeners"},
		{file(plainBroker + blockBegin), "Lockstep's lines already"},
	} {
		s := newSite(t, plainBroker)
		tt.edit(s)
		wantError(t, s.try(), tt.want)
		if left := must(os.ReadDir(filepath.Dir(s.Dir))); len(left) > 0 {
			t.Errorf("%s: %v is left", tt.want, left)
		}
	}
}

func TestNothingIsOverwritten(t *testing.T) {
	s := newSite(t, plainBroker)
	if err := os.Mkdir(s.Dir, 0o755); err != nil {
		t.Fatal(err)
	}
	before := contents(filepath.Dir(s.create().Dir))
	wantError(t, s.try(), "is not empty")
	_, err := Create(*s.Options, must(ReadBroker(t.Context(), s.Source))) // as if another command had come between
	wantError(t, err, "make "+s.Dir)
	same(t, before, contents(filepath.Dir(s.Dir)))
}

func same(t *testing.T, before, after map[string]string) {
	t.Helper()
	for path, text := range after {
		if old, was := before[path]; !was || old != text {
			t.Errorf("%s is new or has changed", path)
		}
	}
	if len(after) < len(before) {
		t.Errorf("%d of %d files are left", len(after), len(before))
	}
}

// A plan that is read gives files, or an error.
func FuzzPlan(f *testing.F) {
	f.Add([]byte(`{"version":1,"nodes":[{"id":1,"name":"a"}],"listeners":[{"name":"SSL","protocol":"SSL","broker_port":2}],"own_port":1,"user":"u","client_auth":"required","settings":["a.b=c","a=d"]}`))
	f.Fuzz(func(_ *testing.T, raw []byte) {
		if p, err := decodePlan(raw); err == nil {
			_, _ = p.config(p.Nodes[0])
			p.brokerLines(p.Nodes[0], "a", "b")
		}
	})
}
