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

// A script for an earlier release must stop, and learn what to run instead.
func TestBareBackupAndLeaveFail(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("the node got %s", r.URL) }))
	t.Cleanup(s.Close)

	for line, want := range map[string]string{
		"backup":                                    "run lockstep backup prepare",
		"backup -o json --admin " + s.URL:           "run lockstep backup prepare",
		"--admin " + s.URL + " backup":              "run lockstep backup prepare",
		"leave --admin " + s.URL:                    "add --keep-this-broker",
		"leave --end-transactions --admin " + s.URL: "add --keep-this-broker",
	} {
		if _, code, err := runCommand(rootCommand(), strings.Fields(line)...); code != exitUsage || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: exit %d, %v", line, code, err)
		}
	}
	if out, _, _ := runCommand(rootCommand(), "backup"); !strings.Contains(out, "Available Commands") {
		t.Errorf("backup prints no help:\n%s", out)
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
