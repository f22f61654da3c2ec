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
	addr := testaddr.Local().Free(t)
	s := admin.New(admin.Config{Listen: addr, Token: "0123456789abcdef"}, nil, nil, nil)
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
		if code != exitFailed || !strings.Contains(said, "with sudo") {
			t.Errorf("%q: exit %d, %s", command, code, said)
		}
		if strings.Contains(said, "no node responds") {
			t.Errorf("%q: %s", command, said)
		}
	}
}
