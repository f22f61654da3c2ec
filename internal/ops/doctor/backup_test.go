package doctor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"lockstep/configs"
)

func TestBackupCheck(t *testing.T) {
	const fixture = "../../backup/testdata/version1"
	for want, b := range map[string]configs.Backup{
		"ok backup.to is not set":          {},
		"error backup.key_file: open":      {To: fixture, KeyFile: "/no/such/key"},
		"create or mount that directory":   {To: "/no/such/directory", KeyFile: configs.NoKey},
		"was encrypted with another key":   {To: fixture, KeyFile: configs.NoKey},
		"is on the disk of data_dir":       {To: t.TempDir(), KeyFile: configs.NoKey},
		"warning the backup is not encryp": {To: t.TempDir(), KeyFile: configs.NoKey},
	} {
		cfg := configs.Default()
		cfg.Backup, cfg.DataDir = b, t.TempDir()
		if got := fmt.Sprint(backupCheck(cfg).Run(t.Context())); !strings.Contains(got, want) {
			t.Errorf("%s lacks %q", got, want)
		}
	}
}

func TestBackupCheckSeesVersions(t *testing.T) {
	bucket := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("versioning") {
			fmt.Fprint(w, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
		} else {
			fmt.Fprint(w, "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>")
		}
	}))
	defer bucket.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	cfg := configs.Default()
	cfg.Backup = configs.Backup{To: "s3://acme", KeyFile: configs.NoKey, S3: configs.S3{Endpoint: bucket.URL}}
	if got := fmt.Sprint(backupCheck(cfg).Run(t.Context())); !strings.Contains(got, "warning the backup is in a bucket that keeps versions") {
		t.Error(got)
	}
}
