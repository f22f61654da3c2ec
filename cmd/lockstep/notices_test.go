package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
)

// The node and the doctor both report where a data_dir below the working directory is.
func TestNoticesAreReported(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("LOCKSTEP_LOGLEVEL", "debug")
	ports := testPorts(t, 4)
	cfg, err := configs.Load("", []string{"node.id=1", "cluster.id=t", "data_dir=data", "listeners=PLAINTEXT://" + loopback(ports[0]),
		"raft.peers=1=" + loopback(ports[1]), "admin.listen=" + loopback(ports[2]), "broker.bootstrap_server=" + loopback(ports[3])}, nil)
	if err != nil {
		t.Fatal(err)
	}
	var examined, logged bytes.Buffer
	printDoctor(t, cfg, &examined) // the broker is missing, which is not asked here
	logNotices(hclog.New(&hclog.LoggerOptions{Output: &logged}), cfg.Notices([]string{"LOCKSTEP_LOGLEVEL=debug"}))
	for _, out := range []string{examined.String(), logged.String()} {
		if !strings.Contains(out, "data is relative, and here it means /") || !strings.Contains(out, "LOCKSTEP_LOG_LEVEL has a similar one") {
			t.Errorf("missing directory or variable in:\n%s", out)
		}
	}
}
