//go:build e2e

// Package stores gives tests a place for a backup: a directory, or a real S3 server.
package stores

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"lockstep/configs"
	"lockstep/e2e/harness"
	"lockstep/internal/backup/archive"
)

// seaweedVersion is the release of SeaweedFS, whose S3 server the tests use.
const seaweedVersion = "4.18"

// Store is where a test's clusters have their backup.
type Store struct {
	Settings []string         // of a node, for --set
	Server   *harness.Process // nil for a directory
	t        *testing.T
}

func newStore(t *testing.T, dir, to string) *Store {
	key := filepath.Join(dir, "backup.key")
	if err := os.WriteFile(key, []byte(strings.Repeat("k", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	return &Store{t: t, Settings: []string{"backup.to=" + to, "backup.key_file=" + key}}
}

// Directory returns an empty directory.
func Directory(t *testing.T) *Store { return newStore(t, t.TempDir(), t.TempDir()) }

// With returns the settings of every node.
func (s *Store) With(more ...string) func(*harness.Node) []string {
	return func(*harness.Node) []string { return append(s.Settings[:len(s.Settings):len(s.Settings)], more...) }
}

// Archive reads the store as lockstep backup verify does.
func (s *Store) Archive(more ...string) *archive.Archive {
	s.t.Helper()
	cfg, err := configs.Read("", s.With(more...)(nil), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	a, err := archive.New(cfg.Backup)
	if err != nil {
		s.t.Fatal(err)
	}
	return a
}

// S3 starts a real S3 server on loopback, with one empty bucket. conda-forge has it.
func S3(t *testing.T) *Store {
	t.Helper()
	weed, dir := seaweed(t), t.TempDir()
	s := newStore(t, dir, "s3://backups/kafka")
	users, credentials := filepath.Join(dir, "users.json"), filepath.Join(dir, "credentials")
	for file, text := range map[string]string{
		users:       `{"identities":[{"name":"node","credentials":[{"accessKey":"node","secretKey":"the-secret"}],"actions":["Admin","Read","Write","List"]}]}`,
		credentials: "[default]\naws_access_key_id = node\naws_secret_access_key = the-secret\n",
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	args := []string{"server", "-s3", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3.config=" + users, "-master.telemetry=false",
		"-master.volumeSizeLimitMB=1024", "-volume.max=64", "-s3.port.iceberg=0"}
	ports := map[string]int{}
	for _, part := range []string{"master", "volume", "filer", "s3"} {
		ports[part] = harness.FreePort(t)
		args = append(args, fmt.Sprintf("-%s.port=%d", part, ports[part]), fmt.Sprintf("-%s.port.grpc=%d", part, harness.FreePort(t)))
	}
	said := harness.NewLines()
	var err error
	if s.Server, err = harness.StartProcess("weed", harness.CommandTo(said, weed, args...)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Server.Kill9(); err != nil || t.Failed() {
			t.Logf("the S3 server: %v\n%s", err, harness.LastBytes(said.Text(), 2000))
		}
	})
	s.Settings = append(s.Settings, "backup.s3.endpoint=http://127.0.0.1:"+strconv.Itoa(ports["s3"]), "backup.s3.credentials_file="+credentials)
	bucket := s.Archive("backup.to=s3://backups").Store
	harness.WaitFor(t, "the S3 server", 90*time.Second, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		shell := exec.CommandContext(ctx, weed, "shell", fmt.Sprintf("-master=%s", masterAddress(args)))
		shell.Stdin, shell.Stdout = strings.NewReader("s3.bucket.create -name backups\n"), io.Discard
		_ = shell.Run() // the next call tells
		return bucket.Put(ctx, "ready", []byte("yes"))
	})
	return s
}

// masterAddress is host:port.grpcport, as SeaweedFS writes it.
func masterAddress(args []string) (addr string) {
	addr = "127.0.0.1"
	for _, arg := range args {
		if port, ok := strings.CutPrefix(arg, "-master.port="); ok {
			addr += ":" + port
		} else if port, ok := strings.CutPrefix(arg, "-master.port.grpc="); ok {
			addr += "." + port
		}
	}
	return addr
}

func seaweed(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../.cache/seaweedfs-" + seaweedVersion)
	if err != nil {
		t.Fatal(err)
	}
	weed := filepath.Join(dir, "bin/weed")
	if _, err := os.Stat(weed); err == nil {
		return weed
	}
	if out, err := harness.RunTool(t.Context(), "micromamba", "create", "-qy", "-p", dir, "-c", "conda-forge", "--override-channels", "seaweedfs="+seaweedVersion); err != nil {
		t.Fatalf("the S3 server is SeaweedFS from conda-forge, which micromamba installs: %v\n%s", err, out)
	}
	return weed
}
