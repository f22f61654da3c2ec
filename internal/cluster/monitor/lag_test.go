package monitor

import (
	"testing"
	"time"
)

// The age of an entry that a broker lacks counts from when this node knew that it was
// committed. It is never too high, and needs a bounded number of marks.
func TestAgeOfWhatTheBrokerLacks(t *testing.T) {
	t.Parallel()
	begin := time.Now()
	at := func(s float64) time.Time { return begin.Add(time.Duration(s * float64(time.Second))) }
	var m commitMarks
	if age := m.age(at(0), 0); age != 0 {
		t.Errorf("nothing is committed, and its age is %s", age)
	}
	m.note(at(0), 0) // nothing is applied yet
	m.note(at(1), 10)
	m.note(at(2), 10)
	m.note(at(3), 20)
	for _, c := range []struct {
		held uint64
		want time.Duration
	}{{0, 9 * time.Second}, {9, 9 * time.Second}, {10, 7 * time.Second}, {19, 7 * time.Second}, {20, 0}, {25, 0}} {
		if age := m.age(at(10), c.held); age != c.want {
			t.Errorf("a broker that holds everything up to %d: behind by %s, want %s", c.held, age, c.want)
		}
	}
	const hours = 2 // four entries a second
	m = commitMarks{}
	for i := range hours * 3600 * 4 {
		m.note(at(float64(i)/4), uint64(i+1))
		if len(m.marks) > maxCommitMarks {
			t.Fatalf("%d marks", len(m.marks))
		}
	}
	now := at(hours * 3600)
	for _, back := range []float64{10, 600, 3600, 6000} { // seconds
		held := uint64(hours*3600*4 - back*4)
		age := m.age(now, held).Seconds()
		if age > back || age < back*.8 {
			t.Errorf("a broker that stopped %.0f s ago is behind by %.1f s", back, age)
		}
	}
}
