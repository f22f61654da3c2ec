package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"lockstep/internal/ops/migrate"
	"lockstep/internal/ops/setup"
)

func TestMigrateNeedsNoUsableFolderForANodeInService(t *testing.T) {
	etc := t.TempDir()
	config := filepath.Join(etc, "lockstep/lockstep.yaml")
	enabled := filepath.Join(etc, "systemd/system/multi-user.target.wants/lockstep.service")
	for _, file := range []string{config, enabled} {
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	writeFile(t, config, fmt.Appendf(nil, "{node: {id: 1}, cluster: {id: shop}, data_dir: %q, listeners: ['PLAINTEXT://127.0.0.1:9092'], "+
		"broker: {bootstrap_server: '127.0.0.1:19092'}, raft: {listen: '127.0.0.1:7400', peers: ['1=127.0.0.1:7400']}}", t.TempDir()))
	t.Setenv(configVariable, config)

	var o migrate.Options
	folder := setup.InstallOptions{Folder: t.TempDir()}
	if err := openFirstNode(migrateCommand(), nil, true, folder, &o); err == nil {
		t.Error("a node that is not in service hides what is wrong with the folder")
	}

	writeFile(t, enabled, nil)
	if err := openFirstNode(migrateCommand(), nil, true, folder, &o); err != nil || o.ConfigFile != config || o.Node != nil {
		t.Errorf("the command would use %q: %v", o.ConfigFile, err)
	}
	if err := openFirstNode(migrateCommand(), []string{folder.Folder}, true, folder, &o); err == nil {
		t.Error("a folder that the operator has named is ignored")
	}
}
