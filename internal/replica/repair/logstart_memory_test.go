package repair

import "testing"

// A log start is kept as long as its partition, and nearly all logs begin at 0.
func TestLogStartOfZeroIsNotKept(t *testing.T) {
	c := newCopyWorld(t, true).c
	c.noteLogStart(copyTP, 0)
	if len(c.logStarts) != 0 {
		t.Errorf("kept %v", c.logStarts)
	}
	c.noteLogStart(copyTP, 5)
	c.noteLogStart(copyTP, 3)
	if c.logStarts[copyTP] != 5 {
		t.Errorf("kept %v, want the highest", c.logStarts)
	}
}
