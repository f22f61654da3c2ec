package repair

import (
	"testing"

	"lockstep/fsm"
)

// A copy that ends while another runs stays in the percentage.
func TestProgressKeepsEndedCopies(t *testing.T) {
	other := fsm.TP{Topic: copyTP.Topic + 1}
	c := &Fetcher{runs: map[fsm.TP]*copyRun{other: {shown: PartitionCopy{To: 100}}}}
	r := &copyRun{fetcher: c, p: &memPartition{}, shown: PartitionCopy{At: 100, To: 100}}
	c.runs[copyTP] = r
	r.unregister()
	if got := c.Progress().Percent; got != 50 {
		t.Errorf("one of two equal copies has ended: %v %%", got)
	}
	delete(c.runs, other)
	c.runs[copyTP] = r
	r.unregister()
	if c.ended != 0 {
		t.Errorf("the next copy would begin with %d offsets", c.ended)
	}
}

func TestTimeLeftOfACopyThatWaitsForItsLimit(t *testing.T) {
	c := NewFetcher(t.Context(), CopyConfig{BytesPerSecond: 1000}, nil)
	c.runs[copyTP] = &copyRun{shown: PartitionCopy{To: 60}, read: sample{offsets: 1, cost: 1000, bytes: 1000}}
	if left := c.Progress().Left; left >= 0 {
		t.Errorf("nothing arrives, and %v are left", left)
	}

	c.limiter.reserve(1 << 20)
	if left := c.Progress().Left; left.Seconds() != 60 {
		t.Errorf("%v are left, want a minute", left)
	}
}
