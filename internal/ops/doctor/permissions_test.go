package doctor

import (
	"io/fs"
	"strings"
	"testing"

	"lockstep/configs"
)

// The tests may run as root, who can open every file, so the permission errors are faked.
func TestDeniedFilesAreNamed(t *testing.T) {
	cfg := configs.Config{DataDir: "/closed/data"}
	cfg.Raft.TLS = configs.TLS{CertFile: "/open/node.pem", KeyFile: "/closed/node.key", CAFile: "/missing/ca.pem"}
	cfg.Admin.TLS, cfg.SCRAM.KeyFile = cfg.Raft.TLS, "/closed/scram.key"
	open := func(path string) error {
		return map[string]error{"closed": fs.ErrPermission, "missing": fs.ErrNotExist}[strings.Split(path, "/")[1]]
	}
	has(t, deniedFiles(cfg, open), Error, "may not read /closed/data, /closed/scram.key, /closed/node.key")
	cfg.Node.Witness = true
	has(t, deniedFiles(cfg, open), Error, "may not read /closed/data, /closed/node.key")
	if found := CheckFileAccess(t.Context(), configs.Config{DataDir: t.TempDir() + "/not/yet"}); found != nil {
		t.Errorf("before the first start: %+v", found)
	}
}
