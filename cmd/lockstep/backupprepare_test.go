package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"lockstep/internal/adopt"
	"lockstep/internal/cluster/status"
)

func TestBareBackupSaysThatItStoredNothing(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/members" {
			_ = json.NewEncoder(w).Encode([]status.Member{{ID: 1}})
			return
		}
		if r.URL.Path != "/leave" || r.URL.Query().Get("backup") != "true" {
			http.NotFound(w, r)
			return
		}
		_ = json.NewEncoder(w).Encode(map[int32]adopt.LeaveReport{1: {Groups: 2, Offsets: 30}})
	}))
	t.Cleanup(s.Close)
	for _, output := range []string{"table", "json"} {
		args := []string{"--admin", strings.TrimPrefix(s.URL, "http://"), "-o", output}
		var said strings.Builder
		bare := backupCommand()
		bare.SetErr(&said)
		got, code, err := runCommand(bare, args...)
		want, _, _ := runCommand(prepareCommand(), args...)
		if code != 0 || got != want || !strings.Contains(got, "30") || !strings.HasPrefix(said.String(), "nothing was stored") {
			t.Errorf("exit %d, %v:\n%s\nwant\n%s\nand it said %q", code, err, got, want, &said)
		}
	}
}

func TestPrepareNamesABrokerThatLacksRecords(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = map[int32]adopt.LeaveReport{1: {}, 2: {}}
		if r.URL.Path == "/members" {
			answer = []status.Member{{ID: 1}, {ID: 2, Incomplete: 3}}
		}
		_ = json.NewEncoder(w).Encode(answer) // the client reports it
	}))
	t.Cleanup(s.Close)

	cmd := prepareCommand()
	var said strings.Builder
	cmd.SetErr(&said)
	_, code, err := runCommand(cmd, "--admin", s.URL)
	if code != 0 || !strings.Contains(said.String(), "node 2 has 3 incomplete replicas") || strings.Contains(said.String(), "node 1") {
		t.Errorf("%s: exit %d, %v: %s", cmd.Name(), code, err, &said)
	}
}

func TestStatusHasOneLineForTheBackup(t *testing.T) {
	for want, b := range map[string]*status.Backup{"  backup: none": nil, "  backup: complete": {Uploader: 1}} {
		st := sampleStatus()
		st.Backup = b
		out, code, err := runCommand(statusCommand(), "--admin", serveStatus(t, &st))
		if code != 0 || strings.Count(out, "backup: ") != 1 || !strings.Contains(out, want) || strings.Contains(out, "warning: the backup") {
			t.Errorf("exit %d, %v:\n%s", code, err, out)
		}
	}
}
