package doctor

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestAdviceOnOpenFilesFitsThePlace(t *testing.T) {
	for _, tt := range []struct{ file, service, want string }{
		{"etc/hosts", "", "systemd"},
		{".dockerenv", "", "--ulimit"},
		{"run/.containerenv", "", "--ulimit"},
		{"etc/hosts", "set", "a pod"},
	} {
		got := moreFiles(fstest.MapFS{tt.file: {}}, func(string) string { return tt.service })
		if !strings.Contains(got, tt.want) || tt.want != "systemd" && strings.Contains(got, "systemd") {
			t.Errorf("%+v: %s", tt, got)
		}
	}
}
