package backupsetup

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/security/keyfile"
)

const nodeConfig = `# The operator's comment.
node: {id: 1}
cluster: {id: shop}
data_dir: /var/lib/lockstep
listeners: [PLAINTEXT://127.0.0.1:9092]
broker: {bootstrap_server: 127.0.0.1:19092}
raft:
  peers: [{id: 1, address: 127.0.0.1:7400}]
admin: {listen: 127.0.0.1:7501}
`

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := replace(path, []byte(text), false); err != nil {
		t.Fatal(err)
	}
	return path
}

// newMachine returns options for a machine in a temporary directory, whose unit is denied nothing. e2e/reboots has a real unit.
func newMachine(t *testing.T) (o Options, dropIn string) {
	root := t.TempDir()
	o = Options{ConfigFile: writeFile(t, filepath.Join(root, "etc/lockstep/lockstep.yaml"), nodeConfig), To: filepath.Join(root, "backups/a store"),
		Owner: Owner{os.Getuid(), os.Getgid()}, Check: func(context.Context, []nodeunit.Need) ([]string, error) { return nil, nil }}
	return o, filepath.Join(root, "etc/systemd/system/lockstep.service.d/backup-directory.conf")
}

func TestPrepareCanBeRepeatedAndLosesNoKey(t *testing.T) {
	o, dropIn := newMachine(t)
	o.Settings = []string{"backup.exclude=*-logs, metrics", "backup.keep=72h"}
	b := must(Prepare(t.Context(), o))

	installed := must(configs.Load(o.ConfigFile, nil, nil)).Backup
	if installed.To != o.To || !installed.Excludes("web-logs") || installed.Excludes("orders") || installed.Keep.Hours() != 72 {
		t.Errorf("the file has %+v", installed)
	}
	if text := string(must(os.ReadFile(dropIn))); !strings.Contains(text, `ReadWritePaths="-`+o.To+`"`) {
		t.Errorf("the drop-in is %q", text)
	}
	config := string(must(os.ReadFile(o.ConfigFile)))
	if mode := must(os.Stat(b.KeyFile)).Mode(); mode != 0o640 || !must(os.Stat(o.To)).IsDir() || !strings.Contains(config, "operator's comment") {
		t.Errorf("the key has the mode %v, and the file is\n%s", mode, config)
	}

	made := must(keyfile.Read(b.KeyFile))
	other := strings.Repeat("k", 32)
	o.To = ""
	o.Settings = nil
	o.KeyFile = writeFile(t, filepath.Join(t.TempDir(), "key"), "\ufeff"+other+"\r\n")
	must(Prepare(t.Context(), o))
	if keys := must(keyfile.Read(b.KeyFile)); !slices.Equal(keys, []string{other, made[0]}) || string(must(os.ReadFile(o.ConfigFile))) != config {
		t.Errorf("there are %d keys after the second run, or the file has changed", len(keys))
	}
}

func TestRefusalLeavesTheSettings(t *testing.T) {
	for want, edit := range map[string]func(*Options){
		"name the store":              func(o *Options) { o.To = "" },
		"only settings that begin":    func(o *Options) { o.Settings = []string{"node.id=2"} },
		"neither a topic's name":      func(o *Options) { o.Settings = []string{"backup.exclude=a/b"} },
		"all nodes need the same key": func(o *Options) { o.OthersHaveKey = true },
		"needs credentials":           func(o *Options) { o.To = "s3://acme/kafka" },
		"has a backup with another key": func(o *Options) {
			if err := os.CopyFS(o.To, os.DirFS("../../backup/testdata/36b4554/plain")); err != nil {
				t.Fatal(err)
			}
		},
		"cannot write": func(o *Options) {
			o.Check = func(context.Context, []nodeunit.Need) ([]string, error) { return []string{"cannot write"}, nil }
		},
	} {
		o, dropIn := newMachine(t)
		edit(&o)
		_, err := Prepare(t.Context(), o)
		if _, absent := os.Stat(dropIn); err == nil || !strings.Contains(err.Error(), want) || absent == nil || string(must(os.ReadFile(o.ConfigFile))) != nodeConfig {
			t.Errorf("got %v, want %q and no change", err, want)
		}
	}
}

func TestWrongCredentialsReplaceNothing(t *testing.T) {
	bucket := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer bucket.Close()
	credentials := func(key string) string { return "aws_access_key_id = " + key + "\naws_secret_access_key = secret\n" }

	o, _ := newMachine(t)
	installed := writeFile(t, filepath.Join(filepath.Dir(o.ConfigFile), "backup.credentials"), credentials("right"))
	o.To = "s3://acme/kafka"
	o.Settings = []string{"backup.s3.endpoint=" + bucket.URL}
	o.CredentialsFile = writeFile(t, filepath.Join(t.TempDir(), "credentials"), credentials("wrong"))
	_, err := Prepare(t.Context(), o)
	if err == nil || !strings.Contains(err.Error(), "the bucket cannot be used") || string(must(os.ReadFile(installed))) != credentials("right") {
		t.Errorf("got %v, or the installed credentials have changed", err)
	}
}
