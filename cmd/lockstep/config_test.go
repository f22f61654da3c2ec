package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/node"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/testkit/testcert"
)

// runConfig runs lockstep config -o json. said is all that it prints.
func runConfig(t *testing.T, file string, sets ...string) (report configReport, said string) {
	t.Helper()
	args := []string{"--config", file, "-o", "json"}
	for _, set := range sets {
		args = append(args, "--set", set)
	}

	var warnings strings.Builder
	cmd := configCommand()
	cmd.SetErr(&warnings)
	out, code, err := runCommand(cmd, args...)
	said = fmt.Sprint(out, warnings.String(), err)

	if err := json.Unmarshal([]byte(out), &report); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	if code == exitUsage || report.Valid != (code == 0) || report.Valid != (len(report.Problems) == 0) {
		t.Fatalf("exit %d: %s", code, said)
	}
	return report, said
}

func TestConfigPrintsSources(t *testing.T) {
	file := nodeFile(t, "")
	t.Setenv(configVariable, file)
	t.Setenv("LOCKSTEP_LOG_LEVEL", "WARN")
	t.Setenv("LOCKSTEP_LOG_FORMATT", "json")

	var warnings strings.Builder
	root := rootCommand()
	root.SetErr(&warnings)
	out, _, err := runCommand(root, "config", "--changed", "--set", "node.rack=a\x1b[2J")
	if err != nil {
		t.Fatal(err)
	}

	want := "file: " + file + `

KEY                      SOURCE              VALUE
node.id                  file, line 1        1
node.rack                --set               "a\x1b[2J"
cluster.id               file, line 2        t
data_dir                 file, line 3        /d
listeners                file, line 4        PLAINTEXT://127.0.0.1:9092
broker.bootstrap_server  file, line 5        127.0.0.1:19092
raft.peers               file, line 6        1=127.0.0.1:7400
log.level                LOCKSTEP_LOG_LEVEL  warn

the configuration is valid
`
	if out != want || !strings.Contains(warnings.String(), "LOCKSTEP_LOG_FORMATT") {
		t.Errorf("got:\n%s%s\nwant:\n%s", out, warnings.String(), want)
	}
}

// fileWithEverySecret writes a configuration that uses every setting which names a file.
func fileWithEverySecret(t *testing.T, secret, dataDir string) string {
	t.Helper()
	dir := t.TempDir()
	writeFile(t, dir+"/secret", []byte(secret))
	writeFile(t, dir+"/s3", []byte("aws_access_key_id = a\naws_secret_access_key = "+secret))

	ca := testcert.NewCA(t, "ca")
	own := ca.Issue(t, "node")
	tls := fmt.Sprintf("cert_file: %q, key_file: %q, ca_file: %q", own.CertFile, own.KeyFile, ca.CertFile)

	writeFile(t, dir+"/node.yaml", fmt.Appendf(nil, `
node: {id: 1}
cluster: {id: t}
data_dir: %[3]q
listeners: [SSL://127.0.0.1:9092]
ssl: {%[1]s, client_auth: required}
scram: {key_file: %[2]s/secret}
broker:
  bootstrap_server: 127.0.0.1:19092
  security_protocol: SASL_SSL
  ssl: {%[1]s}
  sasl: {mechanism: PLAIN, username: u, password_file: %[2]s/secret}
  client_certificates: {server: 127.0.0.1:19093, ca_cert_file: %[4]q, ca_key_file: %[5]q}
raft: {peers: 1=127.0.0.1:7400, tls: {%[1]s}}
backup: {to: s3://acme, key_file: %[2]s/secret, s3: {endpoint: http://127.0.0.1:1, credentials_file: %[2]s/s3}}
admin: {token_file: %[2]s/secret, tls: {%[1]s}}
`, tls, dir, dataDir, ca.CertFile, ca.KeyFile))
	return dir + "/node.yaml"
}

// A new setting that names a file fails here until node.Check reads it.
func TestConfigReadsEveryFileAndShowsNoSecret(t *testing.T) {
	const secret = "0123456789abcdef0123456789abcdef"
	dataDir := filepath.Join(t.TempDir(), "data")
	file := fileWithEverySecret(t, secret, dataDir)

	report, said := runConfig(t, file)
	if !report.Valid || len(report.Settings) == 0 || strings.Contains(said, secret) {
		t.Fatal(said)
	}

	for _, s := range report.Settings {
		if !strings.HasSuffix(s.Key, "_file") {
			continue
		}
		broken, said := runConfig(t, file, s.Key+"="+secret)
		if broken.Valid || strings.Contains(said, secret) {
			t.Errorf("%s is a secret and no file: problems %q, shown: %t", s.Key, broken.Problems, strings.Contains(said, secret))
		}
	}

	if _, err := os.Stat(dataDir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("data_dir was made: %v", err)
	}
}

func TestConfigOfAWitnessIgnoresTheBrokersFiles(t *testing.T) {
	report, said := runConfig(t, nodeFile(t, "scram: {key_file: /no/key}"), "node.witness=true", "raft.join=true")
	if !report.Valid {
		t.Error(said)
	}
}

func TestConfigReportsExpiry(t *testing.T) {
	ca := testcert.NewCA(t, "ca")
	for days, want := range map[int]string{-1: "expired on", 10: "expires on"} {
		own := ca.Issue(t, "node", testcert.Until(time.Now().AddDate(0, 0, days)))
		report, said := runConfig(t, nodeFile(t, ""), "admin.tls.cert_file="+own.CertFile, "admin.tls.key_file="+own.KeyFile)
		if report.Valid != (days > 0) || !strings.Contains(said, want) {
			t.Errorf("%d days are left: problems %q, warnings %q", days, report.Problems, report.Warnings)
		}
	}
}

func TestConfigRefusesWhatServeRefuses(t *testing.T) {
	t.Parallel()
	bin := buildLockstep(t)
	dir := t.TempDir()
	owner := raftnode.New(raftnode.Config{DataDir: dir, ClusterID: "t", NodeID: 1, Groups: 3, Logger: hclog.NewNullLogger()})
	if err := owner.Init(); err != nil {
		t.Fatal(err)
	}

	file := nodeFile(t, "raft.join: true")
	if report, said := runConfig(t, file, "data_dir="+dir); !report.Valid {
		t.Fatal(said)
	}

	for _, set := range []string{"raft.grups=1", "raft.groups=99", "raft.groups=2", "cluster.id=other", "node.witness=true", "scram.key_file=hunter2"} {
		report, _ := runConfig(t, file, "data_dir="+dir, set)
		if report.Valid {
			t.Errorf("%s is accepted", set)
			continue
		}

		ctx, cancel := context.WithTimeout(t.Context(), patience)
		said, err := exec.CommandContext(ctx, bin, "serve", "--config", file, "--set", "data_dir="+dir, "--set", set).CombinedOutput()
		cancel()
		if err == nil || !strings.Contains(string(said), report.Problems[0]) {
			t.Errorf("%s: config says %q, and serve %q", set, report.Problems, said)
		}
	}
}

func TestFindingsShowNoMisplacedSecret(t *testing.T) {
	cfg := configs.Config{SCRAM: configs.SCRAM{KeyFile: "hunter2"}}
	_, unread := node.SCRAMKeys(cfg)

	var out strings.Builder
	err := showFindings(&out, outputJSON, cfg, []doctor.Finding{{Severity: doctor.Error, What: fmt.Sprint(unread)}}, doctor.Print)
	if !errors.Is(err, errFindings) || !strings.Contains(out.String(), "scram.key_file: open (hidden)") {
		t.Errorf("%s%v", out.String(), err)
	}
}
