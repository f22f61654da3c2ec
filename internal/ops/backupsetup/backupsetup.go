// Package backupsetup turns the backup on for a node that systemd runs: it writes the key, the settings and the unit's drop-in, and
// prepares the store. If the unit could not use the result, it puts all files back. It never removes a key that the node had.
package backupsetup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"lockstep/configs"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/ops/setup"
	"lockstep/internal/ops/yamlfile"
)

// storeTimeout limits the test of the store.
const storeTimeout = 2 * time.Minute

// Options are the choices of lockstep backup enable.
type Options struct {
	ConfigFile string
	To         string   // "" keeps backup.to
	Settings   []string // key=value, all below backup
	// KeyFile and CredentialsFile are copied to the node's files.
	KeyFile, CredentialsFile string
	// OthersHaveKey means that another node has a backup, so that no new key may be made.
	OthersHaveKey bool

	Owner Owner
	// Check makes systemd read the unit again, and returns the needs that the unit is denied.
	Check func(context.Context, []nodeunit.Need) (denied []string, err error)
}

// Owner is the user and the group of the node's unit.
type Owner struct{ UID, GID int }

// Prepare does everything but restart the node, and returns the new settings. It can be repeated.
func Prepare(ctx context.Context, o Options) (configs.Backup, error) {
	cfg, sets, err := o.settings()
	if err != nil {
		return cfg.Backup, err
	}
	b := cfg.Backup
	keys, err := o.keys(b)
	if err != nil {
		return b, err
	}

	secrets, err := o.secrets(b, keys)
	if err != nil {
		return b, err
	}

	if err := o.prepareStore(ctx, b, keys); err != nil {
		return b, err
	}
	if filepath.IsAbs(b.To) && len(cfg.Raft.Peers) <= 1 { // a copy of a lost machine's backup has another owner
		_ = setup.GiveBackup(b.To, cfg.Cluster.ID, o.Owner.UID, o.Owner.GID) // the unit's rights are checked later
	}
	return b, o.install(ctx, b, sets, secrets)
}

// settings returns the configuration as it will be, and the settings that change it.
func (o Options) settings() (cfg configs.Config, sets []string, err error) {
	sets = slices.Clone(o.Settings)
	for _, set := range sets {
		if !strings.HasPrefix(set, "backup.") {
			return cfg, nil, errors.New("--set takes only settings that begin with backup., such as backup.keep=72h")
		}
	}
	if o.To != "" {
		sets = append(sets, "backup.to="+o.To)
	}
	if cfg, err = configs.Read(o.ConfigFile, sets, nil); err != nil {
		return cfg, nil, err
	}

	dir := filepath.Dir(o.ConfigFile)
	if cfg.Backup.KeyFile == "" || cfg.Backup.KeyFile == configs.NoKey && o.KeyFile != "" {
		sets = append(sets, "backup.key_file="+filepath.Join(dir, "backup.key"))
	}
	if o.CredentialsFile != "" && cfg.Backup.S3.CredentialsFile == "" {
		sets = append(sets, "backup.s3.credentials_file="+filepath.Join(dir, "backup.credentials"))
	}

	cfg, err = configs.Load(o.ConfigFile, sets, nil)
	switch {
	case err != nil:
		return cfg, nil, err
	case cfg.Node.Witness:
		return cfg, nil, errors.New("this node is a witness, which has no records: run the command on a node with a broker")
	case cfg.Backup.To == "":
		return cfg, nil, errors.New("name the store, such as /var/backups/kafka or s3://BUCKET/PREFIX")
	case cfg.Backup.Interval == 0:
		return cfg, nil, errors.New("backup.interval is 0, so this node only reads the backup: add --set backup.interval=10s")
	}
	return cfg, sets, nil
}

// prepareStore makes or tests the store, and checks that the keys open the backup that it may have.
func (o Options) prepareStore(ctx context.Context, b configs.Backup, keys format.Keys) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()

	b.KeyFile = configs.NoKey
	b.S3.CredentialsFile = cmp.Or(o.CredentialsFile, b.S3.CredentialsFile)
	a, err := archive.New(b)
	if err != nil {
		return err
	}
	a.Keys = keys

	if filepath.IsAbs(b.To) {
		err = o.makeDirectory(b.To)
	} else {
		err = testBucket(ctx, a, b.S3)
	}
	if err != nil {
		return err
	}
	return checkKeys(ctx, a)
}

func testBucket(ctx context.Context, a *archive.Archive, s3 configs.S3) error {
	if s3.CredentialsFile == "" && !s3.Role {
		return errors.New("the node needs credentials for the bucket: pass --credentials-file, or --set backup.s3.role=true")
	}

	name := "lockstep-write-test-" + rand.Text()
	err := a.Store.Put(ctx, name, []byte(name))
	if err == nil {
		_, err = a.Store.Get(ctx, name, 0, 1)
		err = errors.Join(err, a.Store.Delete(ctx, name))
	}
	if err != nil {
		return fmt.Errorf("the bucket cannot be used, so the backup stays as it was: %w; see docs/operating/backup.md#bucket-permissions", err)
	}
	return nil
}

func checkKeys(ctx context.Context, a *archive.Archive) error {
	l, err := a.List(ctx, "")
	if errors.Is(err, fs.ErrPermission) { // a share may deny root what it allows the node
		return nil
	} else if err != nil {
		return err
	}

	var newest []archive.Point
	for _, g := range l.Generations {
		if p, found := g.Newest(time.Time{}, false); found && (newest == nil || p.TimeMs > newest[0].TimeMs) {
			newest = []archive.Point{p}
		}
	}
	for _, err := range a.Headers(ctx, newest) {
		if errors.Is(err, format.ErrKey) {
			return errors.New("the store has a backup with another key, so the backup stays as it was: pass that key with --key-file, or name an empty store")
		}
	}
	return nil
}

// install writes the settings, the drop-in and the secrets, and puts them back if the unit could not use them.
func (o Options) install(ctx context.Context, b configs.Backup, sets []string, secrets map[string][]byte) error {
	config, err := filepath.EvalSymlinks(o.ConfigFile)
	if err != nil {
		return err
	}
	files := maps.Clone(secrets)
	if files[config], err = withSettings(config, b, sets); err != nil {
		return err
	}
	if filepath.IsAbs(b.To) {
		dropIn, text := setup.BackupDropIn(o.ConfigFile, filepath.Clean(b.To))
		files[dropIn.Path()] = []byte(text)
	}

	var undo []func() error
	for path, text := range files {
		old, unread := os.ReadFile(path)
		if unread == nil && bytes.Equal(old, text) {
			continue
		}
		if errors.Is(unread, fs.ErrNotExist) {
			undo = append(undo, func() error { return os.Remove(path) })
		} else {
			undo = append(undo, func() error { return replace(path, old, false) })
		}
		_, isSecret := secrets[path]
		err = errors.Join(err, replace(path, text, isSecret))
	}
	for path := range secrets {
		err = errors.Join(err, o.shareWithNode(path))
	}

	if err == nil {
		err = o.checkRights(ctx, b)
	}
	if err == nil {
		return nil
	}
	for _, putBack := range undo {
		err = errors.Join(err, putBack())
	}
	_, _ = o.Check(ctx, nil) // systemd forgets the drop-in
	return fmt.Errorf("the backup stays as it was: %w", err)
}

func (o Options) checkRights(ctx context.Context, b configs.Backup) error {
	denied, err := o.Check(ctx, nodeunit.BackupNeeds(b))
	if err == nil && denied != nil {
		return errors.New(strings.Join(denied, "\n"))
	}
	return err
}

// withSettings returns a configuration file with the settings, or as it is if it has the wanted values already.
func withSettings(file string, wanted configs.Backup, sets []string) ([]byte, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	if now, err := configs.Read(file, nil, nil); err == nil && fmt.Sprint(now.Backup) == fmt.Sprint(wanted) {
		return text, nil
	}

	for _, set := range sets {
		key, value, _ := strings.Cut(set, "=")
		key = strings.TrimSpace(key)
		node := &yaml.Node{Kind: yaml.ScalarNode, Value: value} // without a tag, a number gets no quotes
		if key == "backup.exclude" {
			node = yamlfile.List(wanted.Exclude...)
		}
		if text, err = yamlfile.WithValue(text, key, node, ""); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return text, nil
}
