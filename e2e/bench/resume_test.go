//go:build e2e

package bench

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"os/exec"
	"slices"
	"strings"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// beginOrResume takes over the samples of BENCH_RESUME, if it is set, and leaves the rows that lack some.
func (b *bench) beginOrResume() {
	b.run.Build = b.buildHash()
	b.run.Standard = !slices.ContainsFunc(b.rows, func(r report.Row) bool { return r.Extra })
	for _, name := range []string{"ROUNDS", "SECONDS", "ONLY", "OLD", "WARM", "PROFILE", "MORE", "TRY"} {
		b.run.Standard = b.run.Standard && os.Getenv("BENCH_"+name) == ""
	}

	if dir := os.Getenv("BENCH_RESUME"); dir != "" {
		b.must(b.run.Resume(dir))
		b.rows = b.run.Pending(b.rows)
		b.logf("%d rows lack samples", len(b.rows))
		if !b.run.Standard {
			b.logf("the manual will stay as it is: the build or the machine has changed, or a variable changes the method")
		}
	}

	b.save()
	b.logf("if this run breaks off, continue it with RESUME=%s", b.dir)
}

// buildHash covers the nodes' sources, and not the commit: a change of tests or docs makes no other build.
func (b *bench) buildHash() string {
	const sources = `{{if and .Module .Module.Main (ne .Name "docs")}}{{range .GoFiles}}{{$.Dir}}/{{println .}}{{end}}` +
		`{{range .EmbedFiles}}{{$.Dir}}/{{println .}}{{end}}{{end}}`
	files := os.Getenv(harness.Built.Variable)
	if files == "" {
		out, err := exec.Command("go", "list", "-deps", "-f", sources, "../cmd/lockstep").Output()
		b.must(err)
		files = string(out) + "../go.mod"
	}

	hash := sha256.New()
	for file := range strings.SplitSeq(files, "\n") {
		raw, err := os.ReadFile(file)
		b.must(err)
		hash.Write(raw)
	}
	return hex.EncodeToString(hash.Sum(nil))
}

// done notes that rows have all their samples.
func (b *bench) done(rows ...report.Row) {
	b.stopIfFailed()
	for _, row := range rows {
		b.run.Done = append(b.run.Done, row.ID)
	}
	b.save()
}

// stopIfFailed keeps a sample with an error out of what a later run continues.
func (b *bench) stopIfFailed() {
	if b.t.Failed() {
		b.t.FailNow()
	}
}
