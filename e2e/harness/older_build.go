//go:build e2e

package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// The released builds.
const (
	FirstRelease  = "17789a795de204cfb78330a8d5be76b9fd1b7347" // it knows no feature level
	SecondRelease = "5ecf3f428813275e8d307509ee8613b300963afd"
	ThirdRelease  = "296306fe618f506f59f2883bd2744f0bcd5e396e"
	FourthRelease = "fd15d7a9a6da5f12a5b3f7f7a41b64a94a811b3e"
	FifthRelease  = "678b96a5d7cc3bd791b785be7a575b177fb451d6"

	// The newest feature levels that they know.
	SecondReleaseLevel = 3
	ThirdReleaseLevel  = 8
	FourthReleaseLevel = 9
	FifthReleaseLevel  = 10
)

// OlderBinary builds lockstep as it was at a commit of this repository.
func OlderBinary(t *testing.T, commit string) *Program {
	t.Helper()
	if out, err := exec.Command("git", "cat-file", "-e", commit+"^{commit}").CombinedOutput(); err != nil {
		t.Skipf("cannot run: this checkout does not have commit %s, from which to upgrade; fetch the whole history (%v %s)", commit, err, out)
	}
	dir, err := os.MkdirTemp("", "lockstep-old-*")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	bin := filepath.Join(dir, "lockstep")
	build := exec.Command("sh", "-c", `git archive "$1" | tar -x -C "$2" && cd "$2" && CGO_ENABLED=0 go build -trimpath -o "$3" ./cmd/lockstep`, "sh", commit, dir, bin)
	build.Dir = ".."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the older lockstep: %v\n%s", err, out)
	}
	p := &Program{path: bin}
	p.once.Do(func() {}) // it is built
	return p
}
