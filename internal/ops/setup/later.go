package setup

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"lockstep/internal/security/tlsfiles"
	"lockstep/internal/sys/smallfile"
)

// directory is the output directory of lockstep init, locked against concurrent commands.
type directory struct {
	path string
	plan *Plan
	signers
	lock io.Closer
}

func open(path string, c Certificates) (d *directory, err error) {
	d = &directory{path: path}
	if d.lock, err = lockDir(path); err != nil {
		return nil, fmt.Errorf("--dir must be the directory that lockstep init wrote: %w", err)
	}
	if err := d.read(c); err != nil {
		return nil, errors.Join(err, d.lock.Close())
	}
	return d, nil
}

func (d *directory) read(c Certificates) error {
	raw, err := smallfile.Read(filepath.Join(d.path, planFile))
	if err != nil {
		return fmt.Errorf("--dir must be the directory that lockstep init wrote: %w", err)
	}
	if d.plan, err = decodePlan(raw); err != nil {
		return fmt.Errorf("%s: %w", filepath.Join(d.path, planFile), err)
	}
	ca, err := loadCA(filepath.Join(d.path, ownCA), filepath.Join(d.path, ownCAKey))
	if err != nil {
		return err
	}
	d.signers, err = c.signers(d.plan, ca)
	return err
}

// decodePlan reads a Plan that the operator may have edited.
func decodePlan(raw []byte) (*Plan, error) {
	p := new(Plan)
	if err := json.Unmarshal(raw, p); err != nil {
		return nil, err
	}
	if p.Version < planVersion || p.Version > newestVersion {
		return nil, fmt.Errorf("it has version %d, and this build knows %d: use the newer lockstep", p.Version, newestVersion)
	}
	if len(p.Nodes) == 0 || len(p.Listeners) == 0 || p.OwnPort == 0 || slices.ContainsFunc(p.Listeners, func(l Listener) bool { return l.Name == "" }) {
		return nil, errors.New("its nodes, listeners or ports are missing: restore it")
	}
	if p.Containers != nil && p.Containers.Broker == nil {
		return nil, errors.New("the broker's container is missing from it: restore it")
	}
	for _, n := range p.Nodes {
		if name, err := cleanHost(n.Name); err != nil || name != n.Name || n.ID < 1 {
			return nil, fmt.Errorf("node %d, %q: write an id from 1 up, and a DNS name in lower case or an IP address", n.ID, n.Name)
		}
	}
	return p, nil
}

// addLater is addNode for a cluster that may have floating addresses.
func (p *Plan) addLater(name string, witness bool, floating []string) (Node, error) {
	switch needs := p.floats() && !witness; {
	case needs && floating == nil:
		return Node{}, errors.New("the other nodes have floating addresses: pass this one's as --floating; if they have none any more, " +
			"delete the keys floating and advertised in " + planFile)
	case !needs && floating != nil:
		return Node{}, errors.New("--floating: only a node with a broker has such an address, in a cluster whose other nodes have one: " +
			"if they have, first name theirs with lockstep init renew --floating")
	}

	n, err := p.addNode(name, witness)
	if err != nil {
		return n, err
	}

	added := &p.Nodes[len(p.Nodes)-1]
	if err := p.takeFloating(floating, []*Node{added}); err != nil || floating == nil {
		return *added, err
	}
	return *added, withPlanNote(p.checkQuorumHosts())
}

// withPlanNote adds to an error that it rests on what init has read earlier.
func withPlanNote(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w\nThe machines' names, the listeners and the broker's quorum_hosts are those in %s. If you have changed them on the machines, change them there too", err, planFile)
}

// Add writes the folder of one more node, and returns the next steps.
func Add(dir, name string, witness bool, c Certificates, floating ...string) (string, error) {
	d, err := open(dir, c)
	if err != nil {
		return "", err
	}
	defer d.lock.Close()
	p := d.plan
	n, err := p.addLater(name, witness, floating)
	if err != nil {
		return "", err
	}
	place := filepath.Join(dir, n.Folder())
	if exists(place) {
		return "", fmt.Errorf("%s exists, and %s has no node %d: move that folder away", place, planFile, n.ID)
	}
	shared := tree{}
	for _, name := range []string{tokenFile, scramFile, backupKeyFile, listenerCert, listenerKey, clientsCA} {
		optional := filepath.Dir(name) != "." || name == backupKeyFile && !p.makesBackupKey()
		if shared[name], err = smallfile.Read(filepath.Join(dir, name)); err != nil && (!optional || !errors.Is(err, fs.ErrNotExist)) {
			return "", fmt.Errorf("copy this file from a node: %w", err)
		}
	}
	folder, notes, err := p.folder(n, d.signers, shared)
	if err != nil {
		return "", err
	}
	plan, err := p.encode()
	if err != nil {
		return "", err
	}
	if err := folder.create(place, func(staged string) error { return p.checkConfig(n, staged) }); err != nil {
		return "", err
	}
	edited := p.tellFounders(dir, folder[configFile])
	edited[planFile] = plan
	if err := apply(append(edited.changes(dir), ignoreKeys(dir)...), 0o700); err != nil {
		return "", errors.Join(err, os.RemoveAll(place))
	}
	return p.addSteps(dir, n, folder, notes), keepOwner(dir)
}

// Renew gives every node's folder new certificates and keys, and returns the next steps. Any ClientNames go into the certificates
// and into the plan, for nodes that are added later, and into no configuration.
func Renew(dir string, c Certificates, names ClientNames) (string, error) {
	d, err := open(dir, c)
	if err != nil {
		return "", err
	}
	defer d.lock.Close()
	p := d.plan
	files := tree{}
	var notes []string
	if names.Floating != nil || names.BootstrapName != "" {
		if err := cmp.Or(p.takeClientNames(names), p.checkClientNames(names)); err != nil {
			return "", withPlanNote(err)
		}
		if files[planFile], err = p.encode(); err != nil {
			return "", err
		}
		notes = append(notes, otherUsersNote)
	}
	var renewed []Node
	for _, n := range p.Nodes {
		if !exists(filepath.Join(dir, n.Folder(), configFile)) {
			notes = append(notes, fmt.Sprintf("Node %d is left out: %s/%s is missing. If the node still runs, copy its own file there.", n.ID, n.Folder(), configFile))
			continue
		}
		t := tree{}
		if err := d.putNodeCertificate(t, n); err != nil {
			return "", err
		}
		if d.listenerCA != nil && !n.Witness {
			hosts := p.clientHosts(n)
			if old, err := tlsfiles.ReadCertificates(filepath.Join(dir, n.Folder(), listenerCert)); err == nil {
				hosts = append(hosts, hostsOf(old[0])...) // clients may bootstrap by any of them
			}
			if err := d.putListenerCertificate(t, hosts); err != nil {
				return "", err
			}
		}
		files.put(n.Folder(), t)
		renewed = append(renewed, n)
	}
	if renewed == nil {
		return "", fmt.Errorf("%s has no node's folder: copy each node's %s to node-ID there", dir, configFile)
	}
	if p.encrypted() && d.listenerCA == nil {
		notes = append(notes, "The certificates for clients are not renewed: pass --listener-ca and --listener-ca-key, or replace "+listenerCert+" and its key yourself.")
	}
	if err := apply(append(files.changes(dir), ignoreKeys(dir)...), 0o700); err != nil {
		return "", err
	}
	return p.renewSteps(dir, renewed, files.validUntil(), notes), keepOwner(dir)
}

// ignoreKeys returns the .gitignore that a directory of 1.0.0 lacks.
func ignoreKeys(dir string) []change {
	if !exists(filepath.Join(dir, ownCAKey)) || exists(filepath.Join(dir, ignoreFile)) {
		return nil
	}
	return tree{ignoreFile: []byte(ignoreAll)}.changes(dir)
}
