//go:build e2e

package sick

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"lockstep/e2e/harness"
)

// trial is one run of a row.
type trial struct {
	*site
	t       *testing.T
	name    string
	figures []string
	missed  bool
}

func runRow(t *testing.T, s *site, r row) {
	tr := &trial{site: s, t: t, name: r.name}
	defer tr.record()

	if s == nil {
		r.run(tr)
		return
	}

	s.T = t
	s.heal() // the row before may have ended early
	r.run(tr)
	tr.wantNoExit()
	s.checkRecords()
}

// want notes a figure. If it is not as it must be, the row fails, unless an older build is only reported on.
func (tr *trial) want(ok bool, format string, args ...any) {
	tr.t.Helper()
	figure := tr.note(ok, format, args...)
	if !ok && os.Getenv("SICK_OLD") == "" {
		tr.t.Error(figure)
	}
}

func (tr *trial) note(ok bool, format string, args ...any) string {
	figure := fmt.Sprintf(format, args...)
	if !ok {
		figure += " MISSED"
		tr.missed = true
	}
	tr.figures = append(tr.figures, figure)
	return figure
}

// notePause notes a pause as a figure, and lets the harness judge it.
func (tr *trial) notePause(client string, pause, limit time.Duration) {
	tr.t.Helper()
	tr.note(pause <= limit, "%s paused for %.2f s (at most %.0f)", client, pause.Seconds(), limit.Seconds())
	if os.Getenv("SICK_OLD") == "" {
		harness.WantPause(tr.t, client, pause, limit)
	}
}

// ownBackOff is what franz-go may add to a pause by default: 5 s between two Metadata requests, and 5 s before a retry.
const ownBackOff = 10 * time.Second

// wantPause waits for writes, and judges the longest pause of any partition since a moment.
func (tr *trial) wantPause(since time.Time, limit time.Duration) {
	tr.t.Helper()
	tr.load.awaitWrites()

	tr.notePause("prompt client", tr.load.prompt.pause(since), limit)
	if p := tr.load.plain; p != nil {
		tr.notePause("default client", p.pause(since), limit+ownBackOff)
	}

	if tr.missed {
		tr.t.Logf("the fault began at %s; status: %q", since.Format(time.TimeOnly+".000"), tr.findings())
	}
}

func (tr *trial) wantNoExit() {
	tr.t.Helper()
	var exited []int
	for _, n := range tr.Nodes {
		if !n.Running() && n.Proc != tr.killed {
			exited = append(exited, n.ID)
		}
	}

	if len(exited) > 0 {
		tr.want(false, "nodes %v exited", exited)
		return
	}
	tr.want(true, "no exit")
}

func resultFile(name string) string { return filepath.Join(os.Getenv(dirVariable), name+".row") }

// record leaves the row's line for the first process.
func (tr *trial) record() {
	verdict := "ok"
	switch {
	case tr.t.Failed():
		verdict = "FAILED"
	case tr.missed:
		verdict = "missed"
	}

	line := verdict + "\t" + strings.Join(tr.figures, "; ")
	tr.t.Logf("row %s: %s", tr.name, line)
	if err := os.WriteFile(resultFile(tr.name), []byte(line), 0o644); err != nil {
		tr.t.Error(err)
	}
}

func printTable(t *testing.T, rows []row) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nROW\tVERDICT\tFIGURES")
	for _, r := range rows {
		line, err := os.ReadFile(resultFile(r.name))
		if err != nil {
			t.Errorf("row %s has no result", r.name)
			line = []byte("FAILED\tdid not run")
		}
		fmt.Fprintf(w, "%s\t%s\n", r.name, line)
	}
	fmt.Fprintln(w)

	if err := w.Flush(); err != nil {
		t.Error(err)
	}
}
