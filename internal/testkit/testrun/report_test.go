package main

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const someEvents = `{"Action":"build-output","Output":"c.go:1: undefined: x\n"}
no event
{"Action":"output","Package":"a","Test":"TestGood","Output":"    a_test.go:1: chatter\n"}
{"Action":"pass","Package":"a","Test":"TestGood"}
{"Action":"output","Package":"a","Test":"TestLong","Output":"    a_test.go:2: long: starts a cluster\n"}
{"Action":"skip","Package":"a","Test":"TestLong"}
{"Action":"output","Package":"a","Test":"TestUnit","Output":"    a_test.go:3: no systemd\n"}
{"Action":"output","Package":"a","Test":"TestUnit","Output":"--- SKIP: TestUnit\n"}
{"Action":"skip","Package":"a","Test":"TestUnit"}
{"Action":"pass","Package":"a","Elapsed":16}
{"Action":"output","Package":"b","Test":"TestBad","Output":"    b_test.go:1: got 1, want 2\n"}
{"Action":"fail","Package":"b","Test":"TestBad"}
{"Action":"output","Package":"b","Test":"TestHangs","Output":"panic: test timed out\n"}
{"Action":"fail","Package":"b","Elapsed":1}`

func TestFailuresAndSkipsAreShown(t *testing.T) {
	var out strings.Builder
	follow(newReport(&out, time.Minute), strings.NewReader(someEvents))

	for _, want := range []string{"undefined: x", "no event", "ok    a", "1 long tests were left out", "skipped a TestUnit: a_test.go:3: no systemd",
		"warning: a took 16 s", "got 1, want 2", "FAIL b TestBad", "panic: test timed out", "1 packages and 1 tests"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("it lacks %q:\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), "chatter") {
		t.Errorf("it has the output of a test that passed:\n%s", &out)
	}
}

func TestItIsNeverSilentForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events, w := io.Pipe()
		time.AfterFunc(20*time.Second, func() { fmt.Fprintln(w, `{"Action":"start","Package":"a"}`) })
		time.AfterFunc(40*time.Second, func() { _ = w.Close() }) // never fails

		var out strings.Builder
		follow(newReport(&out, time.Minute), events)
		if got := out.String(); !strings.Contains(got, "0:15  ...   compiling") || !strings.Contains(got, "0:30  ...   0 tests have passed; running a") {
			t.Error(got)
		}
	})
}

func TestTheCommandDecides(t *testing.T) {
	for command, passes := range map[string]bool{"true": true, "false": false} {
		if err := run(newReport(io.Discard, time.Minute), []string{command}); (err == nil) != passes {
			t.Errorf("%s: %v", command, err)
		}
	}
}
