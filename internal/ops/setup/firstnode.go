package setup

import (
	"bytes"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"lockstep/configs"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
)

// FirstNode is the folder of the node that takes over a broker in service, for lockstep migrate.
type FirstNode struct{ in *installer }

// OpenFirstNode checks that the folder is such a node's, and that it can be installed. It changes nothing.
func OpenFirstNode(o InstallOptions) (*FirstNode, error) {
	in, err := newInstaller(o)
	if err != nil {
		return nil, err
	}
	switch {
	case !in.inService():
		return nil, fmt.Errorf("node %d of %s takes over no broker: name the folder of node 1, from a lockstep init without --new", in.cfg.Node.ID, o.Folder)
	case IsForCompose(o.Folder):
		return nil, fmt.Errorf("the broker runs in a container: run %s as docs/start/compose.md shows", filepath.Join(o.Folder, container.MoveScript))
	case otherStepsIn(o.Folder) != nil:
		return nil, fmt.Errorf("the broker is not Kafka: follow %s", filepath.Join(o.Folder, otherStepsFile))
	}

	if in.isInstalled() { // the operator may have edited the installed files
		in.cfg, err = configs.Load(filepath.Join(in.dir, configFile), nil, nil)
		if err == nil {
			err = in.planGivenUp()
		}
		in.planBackup()
	} else {
		err = in.plan()
	}
	return &FirstNode{in}, err
}

// isInstalled reports whether every file of the folder has been installed. The configuration is not the last of them.
func (in *installer) isInstalled() bool {
	files, err := in.readFolder()
	if err != nil || !in.installed() {
		return false
	}
	for name := range files {
		if !exists(filepath.Join(in.dir, name)) {
			return false
		}
	}
	return true
}

// ConfigFile is where the node's configuration is, once it is installed.
func (n *FirstNode) ConfigFile() string { return filepath.Join(n.in.dir, configFile) }

// Config returns the configuration of the installed node.
func (n *FirstNode) Config() configs.Config { return n.in.cfg }

// ConfigToCheck is Config with the files that exist before Install.
func (n *FirstNode) ConfigToCheck() (cfg configs.Config, err error) {
	cfg = n.in.cfg
	if !n.in.isInstalled() {
		if cfg, err = n.configInFolder(); err != nil {
			return cfg, err
		}
	}
	if n.in.makesBackupDir() {
		cfg.Backup.To = ""
	}
	return cfg, nil
}

func (n *FirstNode) configInFolder() (cfg configs.Config, err error) {
	files, err := n.in.readFolder()
	if err != nil {
		return cfg, err
	}
	folder, err := filepath.Abs(n.in.Folder)
	if err != nil {
		return cfg, err
	}

	cfg = n.in.cfg
	b := &cfg.Broker
	cc := &cfg.Broker.ClientCertificates
	paths := []*string{&cfg.Admin.TokenFile, &cfg.SCRAM.KeyFile, &cfg.Backup.KeyFile, &b.SASL.PasswordFile, &cc.CACertFile, &cc.CAKeyFile}
	for _, pair := range []*configs.TLS{&cfg.Raft.TLS, &cfg.Admin.TLS, &cfg.SSL.TLS, &b.SSL} {
		paths = append(paths, &pair.CertFile, &pair.KeyFile, &pair.CAFile)
	}
	for _, path := range paths {
		if name := strings.TrimPrefix(*path, n.in.dir+"/"); files[name] != nil {
			*path = filepath.Join(folder, name)
		}
	}
	return cfg, nil
}

func (n *FirstNode) lines() (kafkaconf.Properties, error) {
	return kafkaconf.Read(filepath.Join(n.in.Folder, brokerFile))
}

// Migrated returns the content of a broker's file with Lockstep's lines.
func (n *FirstNode) Migrated(f *BrokerFile) ([]byte, error) {
	lines, err := n.lines()
	if err != nil {
		return nil, err
	}
	content, err := editBrokerFile(f.raw, lines, n.in.cfg)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Path, err)
	}
	if _, err := replacingBrokerFile(f.Path, content, nil); err != nil { // so that the checks refuse before clients pause
		return nil, err
	}
	return content, nil
}

// Notes returns what the operator must know before the broker's file is changed.
func (n *FirstNode) Notes(f *BrokerFile) []string {
	return append(n.in.brokerFileNotes(f.Path, f.settings), n.in.notes...)
}

// Install copies the files of the node. It starts nothing, and leaves the broker's file alone.
func (n *FirstNode) Install() error { return n.in.commit() }

// DropIn is an addition to the node's systemd unit.
type DropIn struct{ path string }

// NodeDropIn returns the drop-in of this name, for the node whose configuration is in configFile.
func NodeDropIn(configFile, name string) DropIn {
	root := filepath.Dir(filepath.Dir(filepath.Dir(configFile)))
	return DropIn{filepath.Join(root, "etc/systemd/system/lockstep.service.d", name)}
}

// Path returns the drop-in's file.
func (d DropIn) Path() string { return d.path }

func (d DropIn) change(text string) change { return publicFile(d.path, text) }

// Write replaces the drop-in in one step.
func (d DropIn) Write(text string) error { return apply([]change{d.change(text)}, 0o755) }

// Remove does nothing if there is no such drop-in.
func (d DropIn) Remove() error { return removeAll(d.path) }

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./:=,@+-]+$`)

// UnitWord quotes a path or an argument for a systemd unit, in which % begins a specifier.
func UnitWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}

	var quoted bytes.Buffer
	for _, b := range []byte(text) {
		switch {
		case b == '%':
			quoted.WriteString("%%")
		case b == '"' || b == '\\':
			quoted.Write([]byte{'\\', b})
		case b < ' ':
			fmt.Fprintf(&quoted, `\x%02x`, b)
		default:
			quoted.WriteByte(b)
		}
	}
	return `"` + quoted.String() + `"`
}
