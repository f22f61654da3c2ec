package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"lockstep/internal/admin"
)

// withoutMembers responds to the request by which a command looks for planned work, and passes on all others.
func withoutMembers(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || r.URL.Path != "/members" {
			next(w, r)
			return
		}
		_, _ = w.Write([]byte("[]")) // the command fails without it
	}
}

// A command prints the warnings of an accepted request apart from its output; older nodes send none.
func TestOrdersWarn(t *testing.T) {
	warnings := []string{"node 2 is away", "t/0 is refused"}
	var got []string
	s := httptest.NewServer(withoutMembers(func(w http.ResponseWriter, r *http.Request) {
		got = append(got, r.Method+" "+r.URL.Path+" "+r.URL.Query().Get("order")+" "+r.URL.Query().Get("node"))
		answer := map[string]any{"ordered": true}
		if warnings != nil {
			answer["warnings"] = warnings
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	defer s.Close()
	run := func(args ...string) (out, said string) {
		t.Helper()
		cmd := membersCommand()
		var stderr bytes.Buffer
		cmd.SetErr(&stderr)
		out, code, err := runCommand(cmd, append(args, "--admin", strings.TrimPrefix(s.URL, "http://"))...)
		if code != 0 || err != nil || !strings.Contains(out, "accepted") {
			t.Errorf("%q: exit %d, %v, %s", args, code, err, out)
		}
		return out, stderr.String()
	}
	orders := [][]string{{admin.MemberAdd, "3"}, {admin.MemberAdd, "3", "--address", "c:7400"}, {admin.MemberRemove, "3"}, {admin.MemberReplace, "3"}}
	for _, args := range orders {
		out, said := run(args...)
		if want := "warning: node 2 is away\nwarning: t/0 is refused\n"; said != want || strings.Contains(out, "warning") {
			t.Errorf("%q: on standard error %q, on standard output %q", args, said, out)
		}
	}
	warnings = nil
	if _, said := run(admin.MemberRemove, "3"); said != "" {
		t.Errorf("unexpected warning: %q", said)
	}
	if want := "POST /members add 3,POST /members add 3,POST /members remove 3,POST /members replace 3,POST /members remove 3"; strings.Join(got, ",") != want {
		t.Errorf("asked %q", got)
	}
}

// An older node refuses these actions, and would ignore a parameter of another one.
func TestOrdersAboutAWitness(t *testing.T) {
	var got []string
	s := httptest.NewServer(withoutMembers(func(w http.ResponseWriter, r *http.Request) {
		got = append(got, r.URL.RawQuery)
		_ = json.NewEncoder(w).Encode(map[string]any{"ordered": true})
	}))
	defer s.Close()
	run := func(args ...string) (string, error) {
		out, _, err := runCommand(membersCommand(), append(args, "--admin", strings.TrimPrefix(s.URL, "http://"))...)
		return out, err
	}
	if _, err := run("add", "3", "--witness"); err == nil || !strings.Contains(err.Error(), "--address") {
		t.Errorf("a witness without an address: %v", err)
	}
	if out, err := run("add", "3", "--witness", "--address", "c:7400"); err != nil || !strings.Contains(out, "node.witness: true") {
		t.Errorf("add: %q, %v", out, err)
	}
	if out, err := run("excuse", "2"); err != nil || !strings.Contains(out, "one copy") {
		t.Errorf("excuse: %q, %v", out, err)
	}
	if want := "address=c%3A7400&node=3&order=add-witness address=&node=2&order=excuse"; strings.Join(got, " ") != want {
		t.Errorf("asked %q", got)
	}
}
