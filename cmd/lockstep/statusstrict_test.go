package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestStatusReadyStrict(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("strict") == "true" {
			http.Error(w, "[-]voter failed: node 2 is joining", http.StatusServiceUnavailable)
		}
	}))
	defer s.Close()
	joining := strings.TrimPrefix(s.URL, "http://")
	for _, c := range []struct {
		addr, flags string
		code        int
		text        string
	}{
		{joining, "--ready", 0, ""},
		{joining, "--ready --strict", exitFailed, "node 2 is joining"},
		{joining, "--strict", exitUsage, "needs --ready"},
		{readyNode(t, http.StatusOK, "[+]voter ok\n"), "--ready --strict", 0, ""},
	} {
		_, code, err := runCommand(statusCommand(), append(strings.Fields(c.flags), "--admin", c.addr)...)
		if code != c.code || err != nil && !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: exit %d, %v; want %d, %q", c.flags, code, err, c.code, c.text)
		}
	}
}
