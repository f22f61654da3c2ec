package node

import (
	"os"
	"strings"
	"testing"
	"time"

	"lockstep/configs"
	"lockstep/internal/testkit/testcert"
)

func TestStartFilesReportOnlyWhatKeepsANodeAway(t *testing.T) {
	ca := testcert.NewCA(t, "ca")
	files := func(changes ...testcert.Change) configs.TLS {
		own := ca.Issue(t, "node", changes...)
		return configs.TLS{CertFile: own.CertFile, KeyFile: own.KeyFile, CAFile: ca.CertFile}
	}
	expired, gone := files(testcert.Until(time.Now().Add(-time.Hour))), t.TempDir()+"/gone"
	invalid := files()
	if err := os.WriteFile(invalid.KeyFile, []byte("no key"), 0o600); err != nil {
		t.Fatal(err)
	}

	for name, c := range map[string]struct {
		edit func(*configs.Config)
		says string
	}{
		"valid files":              {func(c *configs.Config) { c.Raft.TLS = files() }, ""},
		"an invalid key":           {func(c *configs.Config) { c.Admin.TLS = invalid }, "admin.tls"},
		"a missing token":          {func(c *configs.Config) { c.Admin.TokenFile = gone }, "token"},
		"a missing SCRAM key":      {func(c *configs.Config) { c.SCRAM.KeyFile = gone }, "scram.key_file"},
		"a missing backup key":     {func(c *configs.Config) { c.Backup.To, c.Backup.KeyFile = "/backup", gone }, ""},
		"expired for Raft":         {func(c *configs.Config) { c.Raft.TLS = expired }, "raft.tls has expired"},
		"expired for the operator": {func(c *configs.Config) { c.Admin.TLS = expired }, ""},
		"missing S3 credentials": {func(c *configs.Config) {
			c.Backup.To, c.Backup.KeyFile, c.Backup.S3.CredentialsFile = "s3://bucket", configs.NoKey, gone
		}, ""},
	} {
		cfg, err := configs.Load("", []string{"node.id=1", "cluster.id=test", "data_dir=" + t.TempDir(), "broker.bootstrap_server=127.0.0.1:1",
			"raft.peers=1=127.0.0.1:7400", "listeners=PLAINTEXT://127.0.0.1:9092"}, nil)
		if err != nil {
			t.Fatal(err)
		}
		c.edit(&cfg)
		if err := checkStartFiles(cfg); (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q", name, err, c.says)
		}
	}
}
