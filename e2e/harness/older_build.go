//go:build e2e

package harness

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// The released builds.
const (
	FirstRelease   = "17789a795de204cfb78330a8d5be76b9fd1b7347" // it knows no feature level
	SecondRelease  = "5ecf3f428813275e8d307509ee8613b300963afd"
	ThirdRelease   = "296306fe618f506f59f2883bd2744f0bcd5e396e"
	FourthRelease  = "fd15d7a9a6da5f12a5b3f7f7a41b64a94a811b3e"
	FifthRelease   = "678b96a5d7cc3bd791b785be7a575b177fb451d6"
	SixthRelease   = "36b4554f260a7bff0c3ee7d60c0a9a7a1c6163a8"
	SeventhRelease = "313c7fe165d6743400bafcb88d966e64fe1d27d1"
	EighthRelease  = "46f36cafa35f30ed963eff7b609fafb7b24be64a"
	// NinthRelease is the commit after 1.4.0. It differs from the release only in the versions of the Raft libraries;
	// see useApprovedRaft.
	NinthRelease = "501b906d2cfe0c98ca1b5d4b6b1a793f1617b2d6"
	TenthRelease = "4b452b0b29478e8a872581793d1fbb26453922d1" // 1.5.0

	// PreviousRelease is the only release from which a cluster can be upgraded node by node.
	PreviousRelease = TenthRelease
	// PreviousReleaseLevel is the newest feature level that it knows.
	PreviousReleaseLevel = 14
)

// OlderBinary builds lockstep as it was at a commit of this repository.
func OlderBinary(t *testing.T, commit string) *Program {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("cannot run: this checkout does not have commit %s, from which to upgrade; fetch the whole history (%v %s)", commit, err, out)
	}
	return RewrittenBinary(t, commit, func(string) error { return nil })
}

// PreviousReleaseBinary returns the program that LOCKSTEP_PREVIOUS_BIN names. If it names none, it is set to a new build of
// PreviousRelease, so that a run in a network namespace finds the program too.
func PreviousReleaseBinary(t *testing.T) *Program {
	t.Helper()
	const variable = "LOCKSTEP_PREVIOUS_BIN"
	if os.Getenv(variable) == "" {
		t.Setenv(variable, OlderBinary(t, PreviousRelease).Get(t))
	}
	return &Program{Variable: variable}
}

// useApprovedRaft moves sources from hashicorp/raft 1.8.0, which is not approved for use, to 1.7.3. Elections, replication and the
// stored formats are the same in both versions. go-metrics must change with it.
const useApprovedRaft = `grep -q 'hashicorp/raft v1.8.0' go.mod || exit 0
go mod edit -require=github.com/hashicorp/raft@v1.7.3 -require=github.com/hashicorp/go-metrics@v0.5.4 &&
grep -rl --include='*.go' '"github.com/hashicorp/go-metrics' . | xargs -r sed -i 's,"github.com/hashicorp/go-metrics,&/compat,'`

// RewrittenBinary builds lockstep from a copy of the sources, which rewrite may change. Without a commit they are the work tree's.
func RewrittenBinary(t *testing.T, commit string, rewrite func(dir string) error) *Program {
	t.Helper()
	dir := t.TempDir()
	run := func(what, script string) {
		cmd := exec.Command("sh", "-c", script, "sh", commit, dir)
		cmd.Dir = ".."
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s of %s: %v\n%s", what, cmp.Or(commit, "the work tree"), err, out)
		}
	}

	archive := `git archive "$1"`
	if commit == "" {
		archive = `git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T -`
	}
	run("copy the sources", archive+` | tar -x -C "$2"`)

	if err := rewrite(dir); err != nil {
		t.Fatal(err)
	}
	run("change the Raft libraries", `cd "$2" || exit; `+useApprovedRaft)
	run("build lockstep", `cd "$2" && CGO_ENABLED=0 go build -mod=mod -trimpath -o lockstep ./cmd/lockstep`)

	p := &Program{path: filepath.Join(dir, "lockstep")}
	p.once.Do(func() {}) // it is built
	return p
}
