package setup

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"

	"go.yaml.in/yaml/v3"

	"lockstep/configs"
	"lockstep/internal/ops/yamlfile"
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

// keepInstalledSettings decides what becomes of the configuration of a node that is installed already. That file is the operator's,
// so it only gains peers. If Force replaces it, segmentsKey stays on, because a folder cannot know whose broker it will get. No
// later run may take joinKey away.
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
	if err != nil || in.forcesNodeFiles() {
		return err
	}

	if err := in.planPeers(own); err != nil {
		return err
	}
	in.noteKeptSettings(files[configFile])
	in.cfg.Backup = own.Backup
	delete(files, configFile)
	return nil
}

// forcesNodeFiles reports whether Force covers the files of an installed node. With a new broker it covers only the broker's.
func (in *installer) forcesNodeFiles() bool { return in.Force && in.NewBroker.Kafka == "" }

// noteKeptSettings says so if the folder has other values, which the operator may have meant to install.
func (in *installer) noteKeptSettings(ofFolder []byte) {
	path := filepath.Join(in.dir, configFile)
	installed, _ := os.ReadFile(path) // it was just read
	if !reflect.DeepEqual(settingsBesidePeers(installed), settingsBesidePeers(ofFolder)) {
		in.notes = append(in.notes, path+" has other settings than the folder's file, and they stay. "+
			"That is expected after your own edits, and after lockstep backup enable. To change a setting, edit the installed file.")
	}
}

func settingsBesidePeers(config []byte) (settings map[string]any) {
	_ = yaml.Unmarshal(config, &settings) // the node's reader has accepted it
	if raft, ok := settings["raft"].(map[string]any); ok {
		delete(raft, "peers")
	}
	return settings
}

// turnedOn returns a configuration in which key is true.
func turnedOn(config []byte, key, comment string) ([]byte, error) {
	return yamlfile.WithValue(config, key, true, comment)
}
