package setup

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/node/prescanfile"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/ops/whereis"
	"lockstep/internal/security/tlsfiles"
	"lockstep/internal/sys/smallfile"
)

// InstallOptions are the choices of lockstep init install.
type InstallOptions struct {
	Folder     string
	BrokerFile string // to which the broker's lines are added; may be empty
	// With NewBroker.Kafka set, Install prepares a new broker or, if BrokerFile is set too, only formats its storage.
	NewBroker NewBroker
	// Group is the gid that may read the secrets. With -1 only the owner may.
	Group int
	// Force replaces files that differ. Certificates installs only the files that Renew writes.
	Force, Certificates bool
	// Join sets raft.join, for a node that takes the place of a lost one.
	Join bool
	// GiveUp names protections of the migrated broker that may end, in addition to those that init was given.
	GiveUp []string
	// Machine is used to verify that the folder is meant for this machine. Nil skips the check.
	Machine *whereis.Machine
	// Program is the path of the lockstep binary for containers. If it is empty, Docker is not used.
	Program string
	Engine  container.Engine
}

// installer is one run of Install.
type installer struct {
	InstallOptions
	cfg     configs.Config
	dir     string // where the configuration says that its files are
	changes []change
	notes   []string
	did     []string // actions other than file changes, for the output

	gainsPeers bool // the installed configuration gets nodes that were added

	brokerFile string // of a new broker
	storage    ownedDirs
	newDisk    bool // the broker was installed earlier, and its storage is formatted again
}

// ownedDirs are the directories that Install gives to the broker's user.
type ownedDirs struct {
	dirs  []string
	owner account
}

// Install copies a node's folder into place, all or nothing, and returns what it did and the next steps. It starts nothing, and
// is idempotent.
func Install(o InstallOptions) (string, error) {
	in, err := newInstaller(o)
	if err != nil {
		return "", err
	}
	if u, err := in.toUpgrade(o.NewBroker.LogDir != ""); err != nil {
		return "", err
	} else if u != nil {
		return in.upgradeKafka(u)
	}

	if err := in.plan(); err != nil {
		return "", err
	}
	if err := in.commit(); err != nil {
		return "", err
	}
	return in.steps(), nil
}

func newInstaller(o InstallOptions) (*installer, error) {
	cfg, err := configs.Load(filepath.Join(o.Folder, configFile), nil, nil)
	if err != nil {
		return nil, fmt.Errorf("%s must be the folder of one node, such as lockstep-cluster/node-1: %w", o.Folder, err)
	}
	dir, ok := strings.CutSuffix(cfg.Raft.TLS.CAFile, "/"+caFile)
	if !ok || !filepath.IsAbs(dir) {
		return nil, fmt.Errorf("raft.tls.ca_file in %s does not end with /%s, so its place is not known: copy the files yourself", o.Folder, caFile)
	}

	in := &installer{InstallOptions: o, cfg: cfg, dir: dir}
	if err := in.checkMachine(); err != nil {
		return nil, err
	}
	return in, in.checkNewBroker()
}

// plan collects the changes to files.
func (in *installer) plan() error {
	files, err := in.readFolder()
	if err != nil {
		return err
	}
	if err := in.keepInstalledSettings(files); err != nil {
		return err
	}

	for _, name := range slices.Sorted(maps.Keys(files)) {
		if err := in.place(name, files[name]); err != nil {
			return err
		}
	}
	if err := in.planGivenUp(); err != nil {
		return err
	}
	if err := in.planJoin(); err != nil {
		return err
	}
	in.planBackup()
	return in.planBroker()
}

func (in *installer) commit() error {
	if err := in.prepareContainers(); err != nil {
		return err
	}
	if err := in.addUser(); err != nil {
		return err
	}
	if err := apply(in.changes, 0o755); err != nil {
		return fmt.Errorf("nothing is changed: %w", err)
	}
	if err := in.makeBackupDir(); err != nil {
		return err
	}
	in.takeBackupDir()
	return in.handOver()
}

func (in *installer) planBroker() error {
	switch {
	case in.BrokerFile != "":
		return in.editBroker()
	case in.NewBroker.Kafka != "":
		return in.planNewBroker()
	}
	return nil
}

// inService reports whether the node takes over a broker that clients use.
func (in *installer) inService() bool {
	return !in.cfg.Raft.Join && slices.Equal(in.cfg.Raft.Founders, []int32{in.cfg.Node.ID}) && in.cfg.Topics.Adopt == configs.AdoptAll
}

// hasRun reports whether the node has been started here, so that it has a broker already.
func (in *installer) hasRun() bool {
	files, _ := os.ReadDir(in.cfg.DataDir) // it only chooses the printed steps
	return slices.ContainsFunc(files, func(f fs.DirEntry) bool { return !strings.HasPrefix(f.Name(), prescanfile.Name) })
}

// installed reports whether this folder was installed earlier, even if its settings or certificates have changed since.
func (in *installer) installed() bool {
	own, err := configs.Read(filepath.Join(in.dir, configFile), nil, nil)
	if err != nil || own.Node.ID != in.cfg.Node.ID || own.Cluster != in.cfg.Cluster {
		return false
	}
	// Two runs of init for the same broker have the same cluster id, so compare their secrets.
	mine, errMine := smallfile.Read(filepath.Join(in.dir, passwordFile))
	theirs, errTheirs := smallfile.Read(filepath.Join(in.Folder, passwordFile))
	cert, err := tlsfiles.ReadCertificates(filepath.Join(in.Folder, nodeCert))
	return err == nil && in.trusts(cert[0]) && bytes.Equal(mine, theirs) && (errMine == nil) == (errTheirs == nil)
}

// readFolder returns the files that the configuration names. Nothing else in the folder is copied.
func (in *installer) readFolder() (tree, error) {
	c := in.cfg
	paths := []string{c.Raft.TLS.CAFile, c.Raft.TLS.CertFile, c.Raft.TLS.KeyFile, c.Admin.TLS.CertFile, c.Admin.TLS.KeyFile, c.SSL.CertFile, c.SSL.KeyFile}
	if in.Certificates {
		own, err := configs.Read(filepath.Join(in.dir, configFile), nil, nil)
		if err != nil || own.Node.ID != c.Node.ID || own.Cluster != c.Cluster {
			return nil, fmt.Errorf("node %d of the cluster %s is not installed in %s: copy this machine's own folder", c.Node.ID, c.Cluster.ID, in.dir)
		}
	} else {
		cc := c.Broker.ClientCertificates
		paths = append(paths, filepath.Join(in.dir, configFile), c.Admin.TokenFile, c.Admin.TLS.CAFile, c.SCRAM.KeyFile, c.SSL.CAFile,
			c.Broker.SASL.PasswordFile, c.Broker.SSL.CAFile, c.Broker.SSL.CertFile, c.Broker.SSL.KeyFile, cc.CACertFile, cc.CAKeyFile)
		if !c.Node.Witness && filepath.Base(c.Backup.KeyFile) == backupKeyFile {
			paths = append(paths, c.Backup.KeyFile)
		}
		if cc.Enabled() {
			paths = append(paths, filepath.Join(in.dir, brokerKeystore), filepath.Join(in.dir, brokerTrust))
		}
	}
	files := tree{}
	for _, path := range paths {
		name, below := strings.CutPrefix(filepath.Clean(path), in.dir+"/")
		if !below {
			continue // not set, or the operator's own
		}
		data, err := smallfile.Read(filepath.Join(in.Folder, name))
		switch {
		case errors.Is(err, fs.ErrNotExist) && exists(path): // the operator has put it there
		case errors.Is(err, fs.ErrNotExist):
			return nil, fmt.Errorf("the node needs %s, which is missing from %s: add it as %s of lockstep init says", name, in.Folder, readmeFile)
		case err != nil:
			return nil, err
		default:
			files[name] = data
		}
	}
	return files, in.checkPairs(files)
}

// checkPairs rejects certificates and keys with which the node would not start.
func (in *installer) checkPairs(files tree) error {
	for cert, key := range map[string]string{nodeCert: nodeKey, listenerCert: listenerKey} {
		if files[cert] == nil && files[key] == nil {
			continue
		}
		pair, err := tls.X509KeyPair(files[cert], files[key])
		if err != nil {
			return fmt.Errorf("%s and %s in %s are not a certificate and its key, as PEM: %w", cert, key, in.Folder, err)
		}
		if in.Certificates && cert == nodeCert && !in.trusts(pair.Leaf) {
			return fmt.Errorf("no CA in %s has signed the certificate in %s, so nothing is changed: the folder is from another lockstep init, "+
				`or the first step of "A new CA" in docs/operating/certificates.md is missing`, filepath.Join(in.dir, caFile), in.Folder)
		}
		for _, l := range in.cfg.AdvertisedListeners {
			if cert == listenerCert && l.Encrypted() && !covers(pair.Leaf, []string{l.Host}) {
				in.notes = append(in.notes, fmt.Sprintf("%s is not valid for %q, which the node advertises. Clients that check names may refuse it.", cert, l.Host))
			}
		}
		// Keep an installed listener certificate that is newer: the operator may have renewed it in place.
		if now, err := smallfile.KeyPair(filepath.Join(in.dir, cert), filepath.Join(in.dir, key)); in.Certificates && cert == listenerCert &&
			err == nil && now.Leaf.NotBefore.After(pair.Leaf.NotBefore) {
			in.notes = append(in.notes, cert+" stays: the installed one is newer.")
			delete(files, cert)
			delete(files, key)
		}
	}
	return nil
}

// trusts reports whether an installed CA signed cert. Two runs of init for one broker have the same cluster id but different CAs,
// and a certificate from the wrong run would disconnect the node.
func (in *installer) trusts(cert *x509.Certificate) bool {
	cas, err := tlsfiles.ReadCertificates(filepath.Join(in.dir, caFile))
	return errors.Is(err, fs.ErrNotExist) || slices.ContainsFunc(cas, func(ca *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil })
}

// place plans the copy of a file. Certificates and the configuration are public, so that every
// user can run lockstep status --ready. The broker's stores are protected by their passwords.
func (in *installer) place(name string, data []byte) error {
	c := change{path: filepath.Join(in.dir, name), data: data, mode: 0o600, uid: -1, gid: in.Group}
	switch public := slices.Contains([]string{configFile, caFile, nodeCert, listenerCert, clientsCA, issuerCert, brokerKeystore, brokerTrust}, name); {
	case public && !bytes.Contains(data, []byte("PRIVATE KEY")):
		c.mode = 0o644
	case in.Group >= 0:
		c.mode = 0o640
	}
	if !exists(c.path) {
		in.changes = append(in.changes, c)
		return nil
	}
	replace, err := c.replacing()
	if err != nil {
		return err
	}
	info, err := os.Stat(c.path)
	switch {
	case err != nil:
		return err
	case (replace == nil || in.Certificates) && c.mode&0o007 == 0 && info.Mode()&0o007 != 0:
		// Tighten the mode of a world-readable secret: it was copied by hand, or a certificate file now includes its key.
		c.path, err = filepath.EvalSymlinks(c.path)
		in.changes = append(in.changes, c)
		return err
	case replace == nil:
	case in.Certificates:
		in.changes = append(in.changes, replace[1]) // an old key is not worth a copy
	case in.gainsPeers, in.NewBroker.Kafka != "" && in.installed(): // neither new peers nor a new broker undo the rotation of a key
		in.notes = append(in.notes, c.path+" has changed since it was installed, and those changes stay.")
	case in.Force || name == configFile && unfilled(c.path):
		c.path = replace[1].path
		in.changes = append(in.changes, replace[0], c)
	default:
		return fmt.Errorf("%s exists and differs, so nothing is changed: lockstep init install --certificates installs renewed certificates; "+
			"lockstep init install --force %s replaces all files, including your edits of %s, and keeps copies", c.path, shellWord(in.Folder), configFile)
	}
	return nil
}

// unfilled reports whether a configuration is the package's template, which names no node yet.
func unfilled(path string) bool {
	cfg, err := configs.Read(path, nil, nil)
	return err == nil && cfg.Node.ID == 0 && cfg.Cluster.ID == ""
}

func (in *installer) editBroker() error {
	if in.cfg.Node.Witness {
		return errors.New("a witness has no broker: leave out --broker-config")
	}
	if IsForCompose(in.Folder) {
		return errors.New("the folder's Compose file has the broker's settings: leave out --broker-config")
	}
	if otherStepsIn(in.Folder) != nil {
		return fmt.Errorf("this node's broker is not Kafka: leave out --broker-config, and follow %s in the folder", otherStepsFile)
	}
	lines, err := kafkaconf.Read(filepath.Join(in.Folder, brokerFile))
	if err != nil {
		return err
	}
	old, settings, err := readBrokerFile(in.BrokerFile)
	if err != nil {
		return err
	}
	raw, err := editBrokerFile(old, lines, in.cfg)
	if err != nil {
		return fmt.Errorf("nothing is changed: %s: %w", in.BrokerFile, err)
	}
	if key := firstChange(settings, raw); key != "" && blockMark.Match(old) && !in.Force {
		return fmt.Errorf("%s has Lockstep's lines already, and its %q differs from the folder's, so nothing is changed: leave out --broker-config; --force replaces the lines and all files of the node that differ, and keeps copies", in.BrokerFile, key)
	}
	if !in.hasRun() && !blockMark.Match(old) {
		if err := in.checkBrokerFile(resolvedSettings(old)); err != nil {
			return err
		}
	}
	if err := in.formatOwn(raw); err != nil {
		return err
	}
	return in.replaceBrokerFile(raw, settings)
}

func (in *installer) replaceBrokerFile(raw []byte, settings kafkaconf.Properties) error {
	var owner *account
	if in.storage.dirs != nil {
		owner = &in.storage.owner
	}
	replace, err := replacingBrokerFile(in.BrokerFile, raw, owner)
	if err != nil {
		return err
	}

	in.changes = append(in.changes, replace...)
	in.notes = append(in.notes, in.brokerFileNotes(in.BrokerFile, settings)...)
	return nil
}

func (in *installer) brokerFileNotes(file string, settings kafkaconf.Properties) []string {
	notes := controllerNote(settings, in.cfg.Broker.SASL.Username)
	if info, _ := os.Stat(file); info != nil && isPublic(info.Mode()) && in.cfg.Broker.SASL.Username != "" {
		notes = append(notes, fmt.Sprintf("Lockstep's lines have a password, so from now on only root and the broker's user can read %s.", shellWord(file)))
	}
	return notes
}

// firstChange returns a setting that differs in an edited file, "" if none does.
func firstChange(old kafkaconf.Properties, edited []byte) string {
	entries, _ := kafkaconf.Parse(edited) // it was just written
	now := kafkaconf.Collect(entries)
	for _, key := range slices.Concat(slices.Sorted(maps.Keys(now)), slices.Sorted(maps.Keys(old))) {
		if now[key] != old[key] {
			return key
		}
	}
	return ""
}
