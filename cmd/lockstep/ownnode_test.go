package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"lockstep/internal/ops/admin"
	"lockstep/internal/testkit/testaddr"
)

// The token of this machine's node goes to its peers, and to no other address.
func TestCommandsUseTheOwnNode(t *testing.T) {
	dir := t.TempDir()
	token := filepath.Join(dir, "token")
	installAt(t)
	writeFile(t, token, []byte("0123456789abcdef"))
	form, err := os.ReadFile("../../deploy/package/lockstep.yaml")
	if err != nil {
		t.Fatal(err)
	}
	const own = "{node: {id: 1}, raft: {peers: '1=a.example:7400,2=b.example:7400'}, admin: {listen: '0.0.0.0:7600', token_file: %q}}"
	defaults := strings.Join(defaultAdmin, " ") + " false"
	for _, tt := range []struct{ file, env, admin, want string }{
		{file: own, want: "127.0.0.1:7600 true"},
		{file: own, admin: "b.example:7600", want: "b.example:7600 true"},
		{file: own, admin: "b.example:7600,c.example:7600", want: "b.example:7600 c.example:7600 false"},
		{file: own, admin: "b.example:7601", want: "b.example:7601 false"},
		{file: string(form), want: defaults},
		{file: "not: [yaml", want: defaults},
		{env: token, admin: "c.example:7600", want: "c.example:7600 true"},
	} {
		writeFile(t, installedConfig, []byte(strings.Replace(tt.file, "%q", strconv.Quote(token), 1)))
		t.Setenv(admin.TokenFileVariable, tt.env)
		cmd := transferCommand()
		if tt.admin != "" {
			if err := cmd.ParseFlags([]string{"--admin", tt.admin}); err != nil {
				t.Fatal(err)
			}
		}
		client, err := adminClient(cmd) // it sends nothing
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(strings.Join(adminAddrs(cmd), " "), " ", client.Token != ""); got != tt.want {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}

func TestStatusOnADeadNodesMachineNamesTheOthers(t *testing.T) {
	installAt(t)
	dead := testaddr.Local().Free(t)
	writeFile(t, installedConfig, fmt.Appendf(nil, "{node: {id: 1}, raft: {peers: '1=a.example:7400,2=b.example:7400,3=c.example:7400'}, admin: {listen: %q}}", dead))

	const advice = "run lockstep status on b.example or c.example"
	if _, code, err := runCommand(statusCommand()); code != exitFailed || !strings.Contains(fmt.Sprint(err), advice) {
		t.Errorf("exit %d: %v", code, err)
	}
	if _, _, err := runCommand(statusCommand(), "--admin", dead); strings.Contains(fmt.Sprint(err), "example") {
		t.Errorf("another cluster's node was asked: %v", err)
	}
}
