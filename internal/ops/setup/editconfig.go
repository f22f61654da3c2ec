package setup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"go.yaml.in/yaml/v3"

	"lockstep/configs"
)

// editConfig edits the configuration that is planned, or else plans an edit of the installed one.
func (in *installer) editConfig(edit func([]byte) ([]byte, error)) (err error) {
	path := filepath.Join(in.dir, configFile)
	if target, err := filepath.EvalSymlinks(path); err == nil { // else it is still to be made
		path = target
	}

	if i := slices.IndexFunc(in.changes, func(c change) bool { return c.path == path }); i >= 0 {
		in.changes[i].data, err = edit(in.changes[i].data)
		return err
	}

	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	edited, err := edit(old)
	if err != nil {
		return err
	}

	replace, err := replacing(path, edited)
	in.changes = append(in.changes, replace...)
	return err
}

// keepInstalledSettings adds segmentsKey and joinKey to the folder's configuration if the installed one has them turned on. A folder
// cannot know whose broker it will get, so segmentsKey alone does not make the two differ. No later run may take joinKey away.
func (in *installer) keepInstalledSettings(files tree) (err error) {
	own, unread := configs.Read(filepath.Join(in.dir, configFile), nil, nil)
	if same := unread == nil && files[configFile] != nil && in.installed(); !same {
		return nil
	}
	if own.Recovery.WriteSegments {
		files[configFile], _, err = withSegments(files[configFile])
	}
	if err == nil && own.Raft.Join {
		in.cfg.Raft.Join = true
		files[configFile], err = withJoin(files[configFile])
	}
	return err
}

// turnedOn returns a configuration in which key is true. It keeps the other keys' comments, but not the layout.
func turnedOn(config []byte, key, comment string) ([]byte, error) {
	var file yaml.Node
	if err := yaml.Unmarshal(config, &file); err != nil {
		return nil, err
	}
	if len(file.Content) == 0 {
		return nil, errors.New("it has no settings")
	}

	d := document{root: *file.Content[0]}
	d.set(key, true).HeadComment = comment
	file.Content[0] = &d.root

	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(&file), encoder.Close())
	return out.Bytes(), err
}
