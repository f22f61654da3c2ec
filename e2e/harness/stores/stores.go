//go:build e2e

// Package stores gives tests a place for a backup: a directory, a real S3 server, or a bucket that is far away.
package stores

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"lockstep/e2e/harness"
)

// seaweedVersion is the release of SeaweedFS, whose S3 server the tests use.
const seaweedVersion = "4.18"

// Store is where a test's clusters have their backup.
type Store struct {
	Settings []string         // of a node, for --set
	Server   *harness.Process // nil for a directory
	t        *testing.T
	list     func() map[string]int64 // the objects' sizes, by name
}

func newStore(t *testing.T, dir, to string) *Store {
	key := filepath.Join(dir, "backup.key")
	if err := os.WriteFile(key, []byte(strings.Repeat("k", 32)), 0o600); err != nil {
		t.Fatal(err)
	}
	return &Store{t: t, Settings: []string{"backup.to=" + to, "backup.key_file=" + key}}
}

// Directory returns an empty directory.
func Directory(t *testing.T) *Store {
	to := t.TempDir()
	return OnFiles(t, to, to)
}

// OnFiles returns the store that backup.to names as to, and whose objects are the files in dir.
func OnFiles(t *testing.T, to, dir string) *Store {
	s := newStore(t, t.TempDir(), to)
	s.list = func() map[string]int64 { return FilesIn(dir) }
	return s
}

// FilesIn returns the sizes of the files below dir, by name.
func FilesIn(dir string) map[string]int64 {
	sizes := map[string]int64{}
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error { // files come and go meanwhile
		if err == nil && !entry.IsDir() {
			if info, err := entry.Info(); err == nil {
				sizes[name] = info.Size()
			}
		}
		return nil
	})
	return sizes
}

// Chosen returns a directory, or a real S3 server with E2E_STORE=s3.
func Chosen(t *testing.T) *Store {
	t.Helper()
	kind := harness.EnvOr("E2E_STORE", "directory")
	open := map[string]func(*testing.T) *Store{"directory": Directory, "s3": S3}[kind]
	if open == nil {
		t.Fatalf("E2E_STORE=%q: want directory or s3", kind)
	}
	t.Log("the backup's store:", kind)
	return open(t)
}

// With returns the settings of every node.
func (s *Store) With(more ...string) func(*harness.Node) []string {
	return func(*harness.Node) []string { return append(s.Settings[:len(s.Settings):len(s.Settings)], more...) }
}

// Run runs a command of lockstep backup that needs no cluster.
func (s *Store) Run(ctx context.Context, args ...string) (string, error) {
	for _, setting := range s.Settings {
		args = append(args, "--set", setting)
	}
	return harness.RunTool(ctx, harness.LockstepBinary(s.t), append([]string{"backup"}, args...)...)
}

// Point is an object.
type Point struct {
	Cluster, Generation string // the names of its folders
	Time                time.Time
	Complete            bool
	Size                int64
}

// Points reads the names of the objects, as docs/internals/backup.md describes them. The oldest is first.
func (s *Store) Points() (all []Point) {
	s.t.Helper()
	for name, size := range s.list() {
		kind, parts := path.Ext(name), strings.Split(name, "/")
		if len(parts) != 3 || kind != ".complete" && kind != ".partial" {
			continue
		}
		at, err := time.Parse("20060102T150405.000Z", strings.Split(parts[2], "-")[1])
		if err != nil {
			s.t.Fatal(err)
		}
		all = append(all, Point{parts[0], parts[1], at, kind == ".complete", size})
	}
	slices.SortStableFunc(all, func(a, b Point) int { return a.Time.Compare(b.Time) })
	return all
}

// Complete returns the times of the complete points.
func (s *Store) Complete() (all []time.Time) {
	s.t.Helper()
	for _, p := range s.Points() {
		if p.Complete {
			all = append(all, p.Time)
		}
	}
	return all
}

// FormatTime writes a time for --at.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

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
		ports[part], ports[part+".grpc"] = harness.FreePort(t), harness.FreePort(t)
		args = append(args, fmt.Sprintf("-%s.port=%d", part, ports[part]), fmt.Sprintf("-%s.port.grpc=%d", part, ports[part+".grpc"]))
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
	endpoint := "http://" + harness.Loopback(ports["s3"])
	s.Settings = append(s.Settings, "backup.s3.endpoint="+endpoint, "backup.s3.credentials_file="+credentials)
	s.list = func() map[string]int64 { return objectsAt(t, endpoint) }
	harness.WaitFor(t, "the S3 server", 90*time.Second, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		shell := exec.CommandContext(ctx, weed, "shell", fmt.Sprintf("-master=127.0.0.1:%d.%d", ports["master"], ports["master.grpc"]))
		shell.Stdin = strings.NewReader("s3.bucket.create -name backups\ns3.bucket.list\n")
		if out, _ := shell.Output(); !bytes.Contains(out, []byte("backups\t")) { // its exit code tells nothing
			return fmt.Errorf("no bucket yet: %s", out)
		}
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", harness.Loopback(ports["s3"]))
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return s
}

func objectsAt(t *testing.T, endpoint string) map[string]int64 {
	t.Helper()
	client := s3.New(s3.Options{Region: "us-east-1", BaseEndpoint: &endpoint, UsePathStyle: true,
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return aws.Credentials{AccessKeyID: "node", SecretAccessKey: "the-secret"}, nil
		})})
	sizes := map[string]int64{}
	for pages := s3.NewListObjectsV2Paginator(client, &s3.ListObjectsV2Input{Bucket: new("backups")}); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, o := range page.Contents {
			sizes[strings.TrimPrefix(*o.Key, "kafka/")] = aws.ToInt64(o.Size)
		}
	}
	return sizes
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
