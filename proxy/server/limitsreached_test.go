package server

import (
	"strings"

	"lockstep/internal/sys/finding"
)

// wantLimit expects one limit with these words in the status, or none if they are empty.
func (f *fixture) wantLimit(words string) {
	f.t.Helper()
	problems, _ := finding.Messages(f.srv.LimitsReached())
	if len(problems) != min(len(words), 1) || !strings.Contains(strings.Join(problems, ""), words) {
		f.t.Errorf("limits reached: %q, want %q", problems, words)
	}
}
