package main

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/spf13/cobra"

	"lockstep/proxy"
)

// typeCommand runs a command line as main does. No command does its work: it prints its name and its topic.
func typeCommand(args ...string) (said string, code int) {
	root := rootCommand()
	for _, c := range visibleCommands(root) {
		if c.Runnable() {
			c.RunE = func(cmd *cobra.Command, _ []string) error {
				cmd.Printf("ran %s [%s]", cmd.CommandPath(), textFlag(cmd, "topic"))
				return nil
			}
		}
	}

	var out bytes.Buffer
	root.SetOut(&out)
	root.SetErr(&out)
	root.SetArgs(append([]string{}, args...))
	code = reportEnd(execute(root))
	return out.String(), code
}

func TestHabitsAreAccepted(t *testing.T) {
	versionLine, _, _ := runCommand(versionCommand(), "-o", "table")
	for line, want := range map[string]string{
		"":                       "Inspect:",
		"--version":              versionLine,
		"members ls --admin a:1": "ran lockstep members list",
		"restore orders b --yes": "ran lockstep restore [[orders,b]]",
		"restore --topic orders": "ran lockstep restore [[orders]]",
		"verify orders":          "ran lockstep verify [orders]",
		"backup ls orders":       "ran lockstep backup list [orders]",
	} {
		said, code := typeCommand(strings.Fields(line)...)
		if code != 0 || !strings.Contains(said, want) {
			t.Errorf("%s: exit %d, want %q in\n%s", line, code, want, said)
		}
	}
}

func TestWrongUsageSaysWhatIsRight(t *testing.T) {
	const suggests = "Did you mean this?\n\t"
	for line, want := range map[string]string{
		"drain":                   "NODE is missing; for example: lockstep drain 2",
		"drain 1 2":               `unexpected argument "2"`,
		"drain --node 1":          "the node is an argument: lockstep drain NODE",
		"status now":              `unexpected argument "now"`,
		"health":                  suggests + "status",
		"backup lst":              suggests + "list",
		"demo kill":               suggests + "kill-leader",
		"demo kill --rate 5":      suggests + "kill-leader",
		"members lst --admin a:1": suggests + "list",
		"members rm 2":            suggests + "remove",
		"completion bsh":          suggests + "bash",
		"members frobnicate":      "its commands are add, excuse, list",
		"--admin a:1 members":     "needs one of its commands: add, excuse, list",
		"init a b c --nope":       "unknown flag: --nope",
		"verify a --topic b":      "name the topic once",
		"restore a --all":         "none of the others can be",
		"restore a --cancel":      "none of the others can be",
	} {
		said, code := typeCommand(strings.Fields(line)...)
		if code != exitUsage || !strings.Contains(said, want) {
			t.Errorf("%s: exit %d, want %q in\n%s", line, code, want, said)
		}
	}

	if said, code := typeCommand("verify", ""); code != exitUsage {
		t.Errorf("an unset variable as the topic: %s", said)
	}
}

func TestNoCommandOnlyCountsItsArguments(t *testing.T) {
	for _, c := range visibleCommands(rootCommand()) {
		for _, args := range [][]string{nil, {"a", "b", "c"}} {
			err := c.ValidateArgs(args)
			if err != nil && strings.Contains(err.Error(), "arg(s)") {
				t.Errorf("%s %q: %v", c.CommandPath(), args, err)
			}
		}
	}
}

func TestAdminAddressFromABrowser(t *testing.T) {
	var asked atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Store(true)
		http.Error(w, "{}", http.StatusForbidden)
	}))
	defer s.Close()

	for _, line := range []string{"status", "status --ready", "verify", "members list", "backup now", "drain 2", "rebuild t", "saved", "accept-loss", "log-level info"} {
		for addr, valid := range map[string]bool{s.URL + "/": true, s.URL + "/#nodes": true, " " + s.Listener.Addr().String() + "/": true, s.URL + "/x": false} {
			asked.Store(false)
			_, code, err := runCommand(rootCommand(), append(strings.Fields(line), "--admin", addr)...)
			if asked.Load() != valid || !valid && (code != exitUsage || !strings.Contains(err.Error(), `without the path "/x"`)) {
				t.Errorf("%s --admin %q: exit %d, %v", line, addr, code, err)
			}
		}
	}
}

func TestARefusalIsOnlyItsReason(t *testing.T) {
	refusal := &proxy.KafkaError{Code: 42, Message: "node 7 is not in the cluster"}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, fmt.Sprintf(`{"error": %q}`, refusal), http.StatusConflict)
	}))
	defer s.Close()

	for _, line := range []string{"drain 7", "undrain 7", "members remove 7", "transfer --group 1 --to 7"} {
		_, code, err := runCommand(rootCommand(), append(strings.Fields(line), "--admin", s.URL)...)
		if code != exitFailed || err.Error() != refusal.Message {
			t.Errorf("%s: exit %d, %v", line, code, err)
		}
	}
}

func TestHelpShowsSwitchesWithoutAValue(t *testing.T) {
	for _, c := range visibleCommands(rootCommand()) {
		if usage := c.UsageString(); strings.Contains(usage, "[=true") || strings.Contains(usage, "(default false)") {
			t.Errorf("%s:\n%s", c.CommandPath(), usage)
		}
	}
}
