package setup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/smallfile"
)

var (
	disabledLine = regexp.MustCompile(`(?m)(^|\r)` + regexp.QuoteMeta(disabledPrefix))
	// certificateKey matches what linesOf sets on the listener whose clients have certificates.
	certificateKey = regexp.MustCompile(`^listener\.name\.[^.]+\.ssl\.(client\.auth|key\.password|(key|trust)store\.(type|location|password))$`)
)

// addressKeys lead to the node in any value, so an operator's change to them has no meaning without it.
var addressKeys = []string{kafkaconf.KeyListeners, kafkaconf.KeyAdvertised, kafkaconf.KeyProtocols, kafkaconf.KeyControllers,
	"inter.broker.listener.name", "sasl.mechanism.inter.broker.protocol"}

// BrokerFile is the server.properties of a node's broker, as it was read.
type BrokerFile struct {
	Path     string
	raw      []byte
	settings kafkaconf.Properties
}

// OpenBrokerFile reads the file.
func OpenBrokerFile(path string) (*BrokerFile, error) {
	raw, settings, err := readBrokerFile(path)
	if err != nil {
		return nil, err
	}
	return &BrokerFile{Path: path, raw: raw, settings: settings}, nil
}

// IsMigrated reports whether the file has Lockstep's lines.
func (f *BrokerFile) IsMigrated() bool { return blockMark.Match(f.raw) }

// Has reports whether the file has this content.
func (f *BrokerFile) Has(content []byte) bool { return bytes.Equal(f.raw, content) }

// Replace gives the file a new content in one step. With keepCopy it first copies the old content. Otherwise it then removes the
// copies that equal the new content, and the file gets their owner and mode back.
func (f *BrokerFile) Replace(content []byte, keepCopy bool) error {
	changes, err := replacingBrokerFile(f.Path, content, nil)
	if err != nil || changes == nil {
		return err
	}
	if !keepCopy || f.IsMigrated() {
		changes = changes[len(changes)-1:]
	}

	var obsolete []string
	for path, kept := range f.copies() {
		if keepCopy || !bytes.Equal(kept, content) {
			continue
		}
		obsolete = append(obsolete, path)
		if info, err := os.Stat(path); err == nil {
			changes[0] = changes[0].like(info)
		}
	}
	if err := f.applyInPlace(changes); err != nil {
		return err
	}

	for _, path := range obsolete {
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

// applyInPlace makes changes in the file's directory, the last of which replaces the file. It fails unless that file still has the
// content that was read. The broker's user may own the directory or its parents, and must not redirect root's write with a link, so
// the check and the write use one open directory.
func (f *BrokerFile) applyInPlace(changes []change) error {
	last := &changes[len(changes)-1]
	dir, err := os.OpenFile(filepath.Dir(last.path), os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	for i, c := range changes {
		changes[i].path = fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), filepath.Base(c.path))
	}

	file, err := os.OpenFile(last.path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("%s: %w", f.Path, err)
	}
	defer file.Close()
	if current, err := io.ReadAll(io.LimitReader(file, int64(len(f.raw))+1)); err != nil || !f.Has(current) {
		return fmt.Errorf("%s was changed while Lockstep edited it: try again", f.Path)
	}

	if err := apply(changes, 0o755); err != nil {
		return fmt.Errorf("%s: %w", f.Path, err)
	}
	return nil
}

// ForbadeDeletion returns the copy of the file from before the migration if that has delete.topic.enable=false, and otherwise "".
func (f *BrokerFile) ForbadeDeletion() string {
	for path, kept := range f.copies() {
		if disablesDeletion(resolvedSettings(kept)) {
			return path
		}
	}
	return ""
}

// PublicFiles returns those of the file and its copies in which everyone can read the node's password.
func (f *BrokerFile) PublicFiles() (paths []string) {
	all := f.copies()
	all[f.Path] = f.raw
	for path, content := range all {
		if found, _ := exposed(path, content); found != nil { // it was just read
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

// copies returns what replacing has kept of the file, by path.
func (f *BrokerFile) copies() map[string][]byte {
	all := make(map[string][]byte)
	target, err := filepath.EvalSymlinks(f.Path)
	if err != nil {
		return all
	}

	path := target + backupSuffix
	for n := 2; exists(path); n++ {
		if raw, err := smallfile.Read(path); err == nil { // the file can be restored without its copy
			all[path] = raw
		}
		path = fmt.Sprintf("%s%s.%d", target, backupSuffix, n)
	}
	return all
}

// Restored returns the content without what editBrokerFile has done to it. The operator's later changes stay, also those between
// Lockstep's two comments.
func (f *BrokerFile) Restored(node configs.Config) ([]byte, error) {
	if !f.IsMigrated() {
		return f.raw, nil
	}
	outside, err := withoutBlock(f.raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Path, err)
	}

	copies := f.copies()
	earlier := []kafkaconf.Properties{resolvedSettings(outside)}
	for _, raw := range copies {
		earlier = append(earlier, resolvedSettings(raw))
	}
	marks := blockMark.FindAllIndex(f.raw, -1)
	kept, err := operatorsLines(f.raw[marks[0][1]:marks[1][0]], earlier, node)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.Path, err)
	}
	if kept != nil {
		outside = slices.Concat(f.raw[:marks[0][0]], kept, f.raw[marks[1][1]:])
	}

	restored := disabledLine.ReplaceAll(outside, []byte("$1"))
	for _, raw := range copies { // only a copy shows that the last line had no end
		if end, ok := bytes.CutPrefix(restored, raw); ok && !bytes.HasSuffix(raw, []byte("\n")) && string(end) == lineEnd(raw) {
			return raw, nil
		}
	}
	return restored, nil
}

// resolvedSettings returns no settings for a text that Kafka could not read.
func resolvedSettings(raw []byte) kafkaconf.Properties {
	entries, _ := kafkaconf.Parse(raw)
	settings, _ := kafkaconf.Collect(entries).Resolve(kafkaconf.Here())
	return settings
}

// operatorsLines returns the lines of Lockstep's block that Lockstep has not written. earlier are the settings without the block.
func operatorsLines(block []byte, earlier []kafkaconf.Properties, node configs.Config) (kept []byte, err error) {
	entries, err := kafkaconf.Parse(block)
	user := node.Broker.SASL.Username
	for _, e := range entries {
		value := strings.TrimSpace(e.Value)
		switch {
		case isLocksteps(e.Key, value, earlier, node):
		case e.Key == "super.users":
			others := slices.DeleteFunc(kafkaconf.Split(value, ";"), func(name string) bool { return name == "User:"+user })
			kept = append(kept, kafkaconf.Line(e.Key, strings.Join(others, ";"))+lineEnd(block)...)
		default:
			kept = append(kept, block[e.From:e.To]...)
		}
	}
	return kept, err
}

// isLocksteps reports whether linesOf writes this setting for a broker that was in service.
func isLocksteps(key, value string, earlier []kafkaconf.Properties, node configs.Config) bool {
	wasDerived := func(derive func(string) string) bool {
		return slices.ContainsFunc(earlier, func(p kafkaconf.Properties) bool { return derive(p[key]) == value })
	}

	switch {
	case slices.Contains(addressKeys, key), key == synonyms.DeletionDisabled, strings.HasPrefix(key, kafkaconf.Prefix(ownListener)):
		return true
	case certificateKey.MatchString(key):
		return node.Broker.ClientCertificates.Enabled()
	case key == "super.users":
		return wasDerived(func(others string) string { return withSuperUser(others, node.Broker.SASL.Username) })
	case slices.Contains(brokersettings.Lifted(), key):
		return brokersettings.IsLifted(value) || wasDerived(func(same string) string { return same })
	}
	return singleBroker[key] != "" && singleBroker[key] == value
}
