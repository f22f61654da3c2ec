//go:build e2e

package store

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/e2e/harness/stores"
	"lockstep/internal/testkit/storetest"
)

// TestS3 runs against a real server.
func TestS3(t *testing.T) {
	t.Chdir("../../../e2e")
	server := stores.S3(t)
	open := func(more ...string) Store {
		cfg, err := configs.Read("", server.With(more...)(nil), nil)
		if err != nil {
			t.Fatal(err)
		}
		return New(cfg.Backup)
	}
	storetest.Run(t, open(), ErrNotFound, 1100) // more than one page
	credentials := func(text string) string {
		file := filepath.Join(t.TempDir(), "credentials")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "backup.s3.credentials_file=" + file
	}
	for want, setting := range map[string]string{
		"correct the secret":       credentials("aws_access_key_id=node\naws_secret_access_key=hidden"),
		"correct the key":          credentials("aws_access_key_id=hidden\naws_secret_access_key=hidden"),
		"needs the lines":          credentials("hidden"),
		"create the bucket":        "backup.to=s3://other",
		"check backup.s3.endpoint": "backup.s3.endpoint=http://127.0.0.1:1",
	} {
		if err := open(setting).List(t.Context(), "", func(string, int64) {}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("want %q: %v", want, err)
		}
	}
}
