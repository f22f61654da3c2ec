package backupsetup

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"lockstep/configs"
	"lockstep/internal/backup/format"
	"lockstep/internal/security/keyfile"
	"lockstep/internal/sys/durable"
	"lockstep/internal/sys/smallfile"
)

// keys returns the keys that the node will have: those of --key-file first, and then those that it has. If there are none, it makes one.
func (o Options) keys(b configs.Backup) (keys format.Keys, err error) {
	if b.KeyFile == configs.NoKey {
		return nil, nil
	}
	if o.KeyFile != "" {
		if keys, err = keyfile.Read(o.KeyFile); err != nil {
			return nil, fmt.Errorf("--key-file: %w", err)
		}
	}

	installed, err := keyfile.Read(b.KeyFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("backup.key_file: %w; put your copy of the key there, or move the file aside", err)
	}
	for _, key := range installed {
		if !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}

	switch {
	case keys != nil:
		return keys, nil
	case o.OthersHaveKey:
		return nil, errors.New("another node has a backup, and all nodes need the same key: copy its backup.key here, and pass it with --key-file")
	}
	secret := make([]byte, 32)
	_, _ = rand.Read(secret) // it never fails
	return format.Keys{hex.EncodeToString(secret)}, nil
}

// secrets returns the content that the files of the key and of the credentials will have, by their paths.
func (o Options) secrets(b configs.Backup, keys format.Keys) (files map[string][]byte, err error) {
	files = make(map[string][]byte)
	if credentials := b.S3.CredentialsFile; credentials != "" {
		if files[credentials], err = smallfile.Read(cmp.Or(o.CredentialsFile, credentials)); err != nil {
			return nil, fmt.Errorf("the bucket's credentials: %w", err)
		}
	}
	if keys == nil {
		return files, nil
	}

	files[b.KeyFile] = []byte(strings.Join(keys, "\n") + "\n")
	if installed, unread := keyfile.Read(b.KeyFile); unread == nil && slices.Equal(installed, keys) {
		files[b.KeyFile], err = os.ReadFile(b.KeyFile) // its comments stay
	}
	return files, err
}

// shareWithNode lets the node's group read a secret, and no other user.
func (o Options) shareWithNode(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if int(info.Sys().(*syscall.Stat_t).Gid) == o.Owner.GID && info.Mode().Perm() == 0o640 {
		return nil
	}
	return errors.Join(os.Chown(path, -1, o.Owner.GID), os.Chmod(path, 0o640))
}

// replace writes a file in one step. It keeps its mode and owner, and a new one is public unless it is secret.
func replace(path string, text []byte, secret bool) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	mode := fs.FileMode(0o644)
	uid := -1
	gid := -1
	if secret {
		mode = 0o600
	}
	if info, err := os.Stat(path); err == nil {
		stat := info.Sys().(*syscall.Stat_t)
		mode = info.Mode().Perm()
		uid = int(stat.Uid)
		gid = int(stat.Gid)
	}

	next := path + ".new"
	if err := durable.WriteFile(next, text); err != nil {
		return err
	}
	if err := errors.Join(os.Chown(next, uid, gid), os.Chmod(next, mode)); err != nil {
		return errors.Join(err, os.Remove(next))
	}
	return errors.Join(os.Rename(next, path), durable.Sync(filepath.Dir(path)))
}

// makeDirectory creates the store's directory, and gives it to the node if it is empty. One with files may be another program's.
func (o Options) makeDirectory(dir string) error {
	if err := os.MkdirAll(filepath.Dir(filepath.Clean(dir)), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrPermission) { // a share may deny root what it allows the node
		return nil
	} else if err != nil {
		return err
	}
	if !slices.ContainsFunc(files, func(f fs.DirEntry) bool { return f.Name() != "lost+found" }) {
		_ = os.Chown(dir, o.Owner.UID, o.Owner.GID) // a share may refuse that; the unit's rights are checked later
	}
	return nil
}
