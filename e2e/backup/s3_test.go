//go:build e2e

package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/e2e/harness/stores"
	"lockstep/internal/backup/store"
	"lockstep/internal/testkit/storetest"
)

func TestS3(t *testing.T) {
	s := stores.S3(t)
	storetest.Run(t, s.Archive().Store, store.ErrNotFound, 1100) // more than one page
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
		if _, err := s.Archive(setting).List(t.Context(), ""); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("want %q: %v", want, err)
		}
	}
}
