package repair

import (
	"testing"

	"lockstep/fsm"
)

// A copy that ends while another runs stays in the percentage.
func TestProgressKeepsEndedCopies(t *testing.T) {
	other := fsm.TP{Topic: copyTP.Topic + 1}
	c := &Fetcher{runs: map[fsm.TP]*copyRun{other: {shown: PartitionCopy{To: 100}}}}
	r := &copyRun{c: c, p: &memPartition{}, shown: PartitionCopy{At: 100, To: 100}}
	c.runs[copyTP] = r
	r.unregister()
	if got := c.Progress().Percent; got != 50 {
		t.Errorf("one of two equal copies has ended: %v %%", got)
	}
	delete(c.runs, other)
	c.runs[copyTP] = r
	if r.unregister(); c.ended != 0 {
		t.Errorf("the next copy would begin with %d offsets", c.ended)
	}
}
