package server

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/adminapi"
)

// Work is counted, not timed: a build of this test that counts each statement of the node and of
// package slices sends the swollen requests at two sizes.

var (
	workOfLargest = flag.Bool("largest", false, "count the work of each request by itself, at the largest size and at a tenth")
	sendElements  = flag.Int("send-elements", 0, "in the counting build: send requests of this many elements")
	sendOnly      = flag.String("send-only", "", "in the counting build: send only this request")
)

// counts are the executed statements by their place in the source.
type counts map[string]int64

func (c counts) total() (n int64) {
	for _, count := range c {
		n += count
	}
	return n
}

func countingBuild(t *testing.T) func(t *testing.T, elements int, only string) counts {
	dir, test := t.TempDir(), t.Name()
	bin, profile := filepath.Join(dir, "counting.test"), filepath.Join(dir, "profile")
	run := func(t *testing.T, name string, args ...string) {
		if out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, out)
		}
	}
	run(t, "go", "test", "-c", "-o", bin, "-vet=off", "-ldflags=-w", "-covermode=atomic", "-coverpkg=lockstep/...,slices")
	return func(t *testing.T, elements int, only string) counts {
		run(t, bin, "-test.run=^"+test+"$", "-test.coverprofile="+profile, "-send-elements="+strconv.Itoa(elements), "-send-only="+only)
		text, err := os.ReadFile(profile)
		if err != nil {
			t.Fatal(err)
		}
		all := make(counts)
		for line := range strings.Lines(string(text)) {
			var place string
			var statements, times int64
			if _, err := fmt.Sscan(line, &place, &statements, &times); err == nil && times > 0 {
				all[place] += statements * times
			}
		}
		return all
	}
}

// Ten times the elements make no statement run much more than ten times as often. A search inside a
// loop runs a hundred times as often.
func TestWorkGrowsWithTheRequest(t *testing.T) {
	if testing.Short() {
		t.Skip("long: compiles the package again, with counters")
	}

	if *sendElements > 0 {
		sendSwollen(t)
		return
	}
	t.Parallel()
	count := countingBuild(t)
	if *workOfLargest {
		for _, s := range swollenRequests(t) {
			t.Run(s.name, func(t *testing.T) {
				n := s.largest() / 10
				small, large := count(t, n, s.name).total(), count(t, 10*n, s.name).total()
				t.Logf("%7d elements %10d statements, %.2f times a tenth's", 10*n, large, float64(large)/float64(small))
				if large > 12*small {
					t.Error("it costs more than twelve times as much")
				}
			})
		}
		return
	}
	const elements = 300
	small, large := count(t, elements, ""), count(t, 10*elements, "")
	if large.total() < 3*small.total() {
		t.Fatalf("%d statements, then %d: the requests are not served", small.total(), large.total())
	}
	for place, n := range large {
		// Sorting takes a little more than ten times as much, and limits begin to refuse.
		if n > 20*small[place] && n > 100*10*elements {
			t.Errorf("%s runs %d times, then %d", place, small[place], n)
		}
	}
}

func sendSwollen(t *testing.T) {
	n := newPatientNode(t)
	for _, s := range swollenRequests(t) {
		if *sendOnly != "" && *sendOnly != s.name {
			continue
		}
		if _, err := n.exchange(s.frame(*sendElements)); err != nil {
			t.Errorf("%s has no answer: %v", s.name, err)
		}
	}
}

// A name that a request repeats gets one entry, if its response can be large.
func TestRepeatsDoNotMultiplyTheAnswer(t *testing.T) {
	t.Parallel()
	n, tried := newPatientNode(t), 0
	large := []string{"OffsetFetch", "DescribeGroups", "ConsumerGroupDescribe", "DescribeTransactions", "DescribeProducers"}
	for _, s := range swollenRequests(t) {
		if api, _, _ := strings.Cut(s.name, "."); s.distinct || !slices.Contains(large, api) {
			continue
		}
		if s.name == "OffsetFetch.Groups.Topics/same" { // without partitions
			continue
		}
		tried++
		once, err := n.exchange(s.frame(1))
		often, err2 := n.exchange(s.frame(1000))
		if err != nil || err2 != nil || often > 2*once {
			t.Errorf("%s: %d bytes for one, %d for a thousand; %v, %v", s.name, once, often, err, err2)
		}
	}
	if tried < 9 {
		t.Errorf("only %d lists were tried", tried)
	}
}

// The limit of new partitions is that of the whole request.
func TestManyTopicsGrowAtOnce(t *testing.T) {
	f := newFixture(t, noAuthorizer)
	req := &kmsg.CreatePartitionsRequest{ValidateOnly: true}
	for _, name := range []string{"a", "b", "c"} {
		f.createTopic(name, 1, nil)
		req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: name, Count: 1 + adminapi.MaxNewPartitions/2})
	}
	if got := do[*kmsg.CreatePartitionsResponse](f.dial(), 3, req).Topics; got[0].ErrorCode != 0 || got[1].ErrorCode != 0 || got[2].ErrorCode != kerr.PolicyViolation.Code {
		t.Errorf("%+v", got)
	}
}
