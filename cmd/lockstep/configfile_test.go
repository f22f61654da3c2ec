package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// installAt moves the place of the installed configuration into the test's directory.
func installAt(t *testing.T) string {
	t.Helper()
	usual := installedConfig
	installedConfig = filepath.Join(t.TempDir(), "lockstep.yaml")
	t.Cleanup(func() { installedConfig = usual })
	return installedConfig
}

// Each file has a mistake of its own, which shows which one a command has read.
func TestCommandsFindTheConfigurationInOneOrder(t *testing.T) {
	installed, variable, flag := installAt(t), filepath.Join(t.TempDir(), "v.yaml"), filepath.Join(t.TempDir(), "f.yaml")
	for file, key := range map[string]string{installed: "installed", variable: "variable", flag: "flag"} {
		writeFile(t, file, []byte("of_"+key+": 1\n"))
	}
	for _, line := range []string{"serve", "doctor", "recover", "backup verify", "members set", "members list", "status", "drain 1", "verify"} {
		command := strings.Fields(line)
		try := func(want string, args ...string) {
			if _, _, err := runCommand(rootCommand(), slices.Concat(command, args)...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s %v: want %s, got %v", line, args, want, err)
			}
		}
		t.Setenv(configVariable, variable)
		try("of_flag", "--config", flag)
		try("of_variable")
		t.Setenv(configVariable, "")
		if slices.Contains([]string{"serve", "doctor", "recover", "backup verify"}, line) {
			try("of_installed") // the others can do without it
		}
	}
}

func TestConfigNamesTheNodeToAsk(t *testing.T) {
	var asked atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Add(1)
		http.Error(w, `{"error": "from the node"}`, http.StatusForbidden)
	}))
	defer s.Close()
	file := nodeFile(t, "admin: {listen: '"+s.Listener.Addr().String()+"'}\n")
	for _, line := range []string{"members set --dry-run", "members list", "drain 1", "log-level info"} {
		before := asked.Load()
		if _, _, err := runCommand(rootCommand(), append(strings.Fields(line), "--config", file)...); asked.Load() == before {
			t.Errorf("%s did not ask the file's node: %v", line, err)
		}
	}
}

// A node that is described by flags alone does not get the certificates and peers of the installed one.
func TestWholeSettingsNeedNoFile(t *testing.T) {
	text, err := os.ReadFile(nodeFile(t, "log: {level: debug}\n"))
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, installAt(t), text)
	whole := []string{"node.id=2", "cluster.id=other", "data_dir=/e", "listeners=PLAINTEXT://127.0.0.1:9093", "broker.bootstrap_server=127.0.0.1:19093", "raft.peers=2=127.0.0.1:7400"}
	if cfg, err := loadConfig(serveCommand(), whole); err != nil || cfg.Log.Level == "debug" {
		t.Errorf("whole settings: level %s, %v", cfg.Log.Level, err)
	}
	if cfg, err := loadConfig(serveCommand(), whole[2:3]); err != nil || cfg.Log.Level != "debug" || cfg.DataDir != "/e" {
		t.Errorf("one setting: level %s, data_dir %s, %v", cfg.Log.Level, cfg.DataDir, err)
	}
}

func TestChecksBesideTheDemoNameItsFile(t *testing.T) {
	installAt(t)
	t.Setenv(configVariable, "")
	t.Chdir(t.TempDir())
	says := func(want string, oneLine bool, args ...string) {
		t.Helper()
		_, _, err := runCommand(rootCommand(), args...)
		if err == nil || !strings.Contains(err.Error(), want) || (strings.Count(err.Error(), "\n") == 0) != oneLine {
			t.Errorf("%v: want %q, got %v", args, want, err)
		}
	}
	says("a demo has one for each node", true, "config")

	if err := os.MkdirAll("data/demo/node1", 0o700); err != nil {
		t.Fatal(err)
	}
	writeFile(t, "data/demo/node1/lockstep.yaml", nil)
	for _, command := range []string{"config", "doctor"} {
		says("run lockstep "+command+" --config data/demo/node1/lockstep.yaml", true, command)
		says("cluster.id", false, command, "--set", "node.id=1") // somebody configures a node, and learns what it lacks
		says("node.idd", true, command, "--set", "node.idd=1")
	}
}
