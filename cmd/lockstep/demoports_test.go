package main

import (
	"net"
	"strconv"
	"strings"
	"testing"
)

func TestDemoRefusesPorts(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	taken := ln.Addr().(*net.TCPAddr).Port
	free := testPorts(t, 5)
	with := commas(append([]int{taken}, free[:2]...))
	others := commas(free[2:])
	for _, tt := range []struct {
		args []string
		code int
		says []string
	}{
		{[]string{"--kafka-ports", with, "--admin-ports", others}, exitFailed, []string{strconv.Itoa(taken), "--kafka-ports", "taken"}},
		{[]string{"--kafka-ports", others, "--admin-ports", with}, exitFailed, []string{strconv.Itoa(taken), "--admin-ports", "taken"}},
		{[]string{"--kafka-ports", "1,2"}, exitUsage, []string{"--kafka-ports names 2 ports"}},
		{[]string{"--kafka-ports", "9092,9093,7501"}, exitUsage, []string{"7501 is already in --kafka-ports"}},
		{[]string{"--admin-ports", "1,2,70000"}, exitUsage, []string{"70000 is not between"}},
		{[]string{"--data-dir", ""}, exitUsage, []string{"--data-dir is empty"}},
	} {
		_, code, err := runCommand(demoCommand(), append([]string{"--data-dir", t.TempDir()}, tt.args...)...)
		if code != tt.code || err == nil {
			t.Errorf("%q: exit %d: %v", tt.args, code, err)
			continue
		}
		for _, s := range tt.says {
			if !strings.Contains(err.Error(), s) {
				t.Errorf("%q: %q does not say %q", tt.args, err, s)
			}
		}
	}
}
