package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"lockstep/internal/cluster/status"
)

func TestWarningOfTwoVoters(t *testing.T) {
	for _, tt := range []struct{ states, command, want string }{
		{"member", "add 2 --address b:7400", "node 2 will be the second of two voters"},
		{"member gone gone", "add 3 --address c:7400 --witness", "node 3 will be the second of two voters"},
		{"member awaited", "add 3 --address c:7400", ""},
		{"member member member", "add 4 --address d:7400", ""},
		{"member joining awaited", "remove 3", "node 2 will be the second of two voters"},
		{"member joining awaited awaited", "remove 3", ""},
		{"member joining joining", "replace 3", ""},
		{"member joining", "remove 2", ""},
	} {
		var members []status.Member
		for i, state := range strings.Fields(tt.states) {
			members = append(members, status.Member{ID: int32(i + 1), State: state})
		}
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var response any = members
			if r.Method == http.MethodPost {
				response = map[string]any{"ordered": true}
			}
			_ = json.NewEncoder(w).Encode(response) // the command fails without it
		}))
		t.Cleanup(s.Close)

		var stderr bytes.Buffer
		cmd := membersCommand()
		cmd.SetErr(&stderr)
		_, _, err := runCommand(cmd, append(strings.Fields(tt.command), "--admin", strings.TrimPrefix(s.URL, "http://"))...)
		if said := stderr.String(); err != nil || strings.Contains(said, "two voters") != (tt.want != "") || !strings.Contains(said, tt.want) {
			t.Errorf("%+v: it says %q, %v", tt, said, err)
		}
	}
}
