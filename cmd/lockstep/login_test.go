package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lockstep/internal/admin"
	"lockstep/internal/testkit/testaddr"
)

// A node that asks for a login is not reported as silent, and no command waits for it.
func TestCommandsSayHowToLogIn(t *testing.T) {
	t.Run("the command has no token", func(t *testing.T) {
		checkRefusals(t, admin.Config{Token: "0123456789abcdef"}, "with sudo")
	})
	t.Run("the node has no token, and needs one", func(t *testing.T) {
		checkRefusals(t, admin.Config{Protected: func() bool { return true }}, "admin.token_file")
	})
}

func checkRefusals(t *testing.T, cfg admin.Config, advice string) {
	addr := testaddr.Local().Free(t)
	cfg.Listen = addr
	s := admin.New(cfg, nil, nil, nil)
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })

	for _, command := range [][]string{
		{"status"}, {"status", "--wait", "1h"}, {"verify"}, {"topics"}, {"groups"}, {"saved"}, {"members", "list"}, {"backup", "now"},
		{"members", "set", "1=a.example:7400", "--wait", "1h"}, {"bundle", "--out", filepath.Join(t.TempDir(), "bundle")},
	} {
		_, code, err := runCommand(rootCommand(), slices.Concat(command, []string{"--admin", addr})...)
		said := fmt.Sprint(err)
		if code != exitFailed || !strings.Contains(said, advice) {
			t.Errorf("%q: exit %d, %s", command, code, said)
		}
		if strings.Contains(said, "no node responds") {
			t.Errorf("%q: %s", command, said)
		}
	}
}
