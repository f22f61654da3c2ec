package main

import (
	"strings"
	"testing"
)

func TestMembersSetRefusesBadLists(t *testing.T) {
	for args, want := range map[string]string{
		"1=a:1,1=b:1": "this id or this address", "1=a:1 2=a:1": "this id or this address", "a:1": "write id=host:port", "0=a:1": "from 1 up",
		"1=a": "raft.advertise", ",": "is empty",
	} {
		if _, err := (&membersSet{wait: 1}).goal(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
	if _, err := (&membersSet{wait: 1, remove: true}).goal(nil); err == nil || !strings.Contains(err.Error(), "write the list") {
		t.Errorf("--remove without a list: %v", err)
	}
}
