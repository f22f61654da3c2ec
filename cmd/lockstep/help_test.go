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

	"github.com/spf13/cobra"
)

func visibleCommands(parent *cobra.Command) (all []*cobra.Command) {
	for _, c := range parent.Commands() {
		if !c.Hidden || slices.Contains(plumbing, c.Name()) {
			all = append(append(all, c), visibleCommands(c)...)
		}
	}
	return all
}

// Every command is in a group of the help, and has an example that it accepts.
func TestEveryCommandHasAnExample(t *testing.T) {
	for _, c := range visibleCommands(rootCommand()) {
		if c.Parent() == c.Root() && c.GroupID == "" {
			t.Errorf("%s is in no group", c.CommandPath())
		}
		for line := range strings.SplitSeq(c.Example, "\n") {
			words := strings.Fields(strings.TrimPrefix(strings.TrimSpace(line), "sudo "))
			if len(words) == 0 || words[0] != "lockstep" {
				t.Errorf("%s: %q is no example", c.CommandPath(), line)
				continue
			}
			found, args, err := rootCommand().Find(words[1:])
			if err == nil {
				err = found.ParseFlags(args)
			}
			if err == nil {
				err = found.ValidateArgs(found.Flags().Args())
			}
			if err != nil || !strings.HasPrefix(found.CommandPath(), c.CommandPath()) {
				t.Errorf("%s: the example %q is for %s: %v", c.CommandPath(), line, found.CommandPath(), err)
			}
		}
	}
}

func TestPlumbingIsNotListedButHasHelp(t *testing.T) {
	list, _, _ := runCommand(rootCommand(), "--help")
	for _, name := range []string{"cut-off", "floating", "transfer"} {
		if strings.Contains(list, "\n  "+name+" ") {
			t.Errorf("the help lists %s", name)
		}
		if own, code, _ := runCommand(rootCommand(), name, "--help"); code != 0 || !strings.Contains(own, "lockstep "+name) {
			t.Errorf("%s --help: exit %d\n%s", name, code, own)
		}
	}
}

func TestConnectionFlagsBeforeAndAfterTheCommand(t *testing.T) {
	var asked atomic.Value
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Store(r.Header.Get("Authorization"))
		http.Error(w, `{"error": "not allowed"}`, http.StatusForbidden)
	}))
	defer s.Close()
	const token = "0123456789abcdef0123456789abcdef"
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(token), 0o600); err != nil {
		t.Fatal(err)
	}
	flags := []string{"--admin", s.Listener.Addr().String(), "--token-file", file}
	const want = "Bearer " + token
	for _, line := range []string{"status", "verify", "members list", "members remove 2", "drain 2", "rebuild t", "log-level info"} {
		command := strings.Fields(line)
		for _, args := range [][]string{slices.Concat(flags, command), slices.Concat(command, flags), slices.Concat(flags[:2], command, flags[2:])} {
			asked.Store("nothing")
			if _, code, err := runCommand(rootCommand(), args...); code != exitFailed || asked.Load() != want {
				t.Errorf("%q: exit %d, %v; the node got %q", args, code, err, asked.Load())
			}
		}
	}
	if _, code, err := runCommand(rootCommand(), slices.Concat(flags, []string{"recover", "--accept-data-loss"})...); code != exitUsage || !strings.Contains(err.Error(), "--admin") {
		t.Errorf("recover acts on this machine, and took --admin: exit %d, %v", code, err)
	}
	if help, _, _ := runCommand(rootCommand(), "--help"); !strings.Contains(help, "--token-file") || strings.Contains(help, defaultAdmin[0]) {
		t.Errorf("the help lacks the connection flags, or names the demo's address as the default:\n%s", help)
	}
}
