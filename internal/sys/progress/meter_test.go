package progress

import (
	"testing"
	"time"
)

func TestMeterLooksBackTenSeconds(t *testing.T) {
	var m Meter
	at := time.Unix(5000, 0)
	if got := m.PerSecond(at); got != 0 {
		t.Errorf("at the start: %v", got)
	}
	for range 30 {
		m.Add(at, 100)
		at = at.Add(time.Second)
	}
	if got := m.PerSecond(at); got != 100 {
		t.Errorf("100 a second are %v", got)
	}
	if got := m.PerSecond(at.Add(5 * time.Second)); got != 50 {
		t.Errorf("5 s of silence later: %v", got)
	}
	if got := m.PerSecond(at.Add(time.Minute)); got != 0 {
		t.Errorf("a minute later: %v", got)
	}
	at = at.Add(time.Minute)
	m.Add(at, 700)
	if got := m.PerSecond(at.Add(2 * time.Second)); got != 350 {
		t.Errorf("2 s after a new start: %v", got)
	}
}

// Status reads the meter all the time, also between two copies.
func TestMeterBeginsAgainAfterAPause(t *testing.T) {
	var m Meter
	now := time.Unix(1000, 0)
	m.Add(now, 100)
	for range 30 {
		now = now.Add(time.Second)
		m.PerSecond(now)
	}

	m.Add(now, 200)
	if got := m.PerSecond(now.Add(2 * time.Second)); got != 100 {
		t.Errorf("200 in 2 s are %v a second", got)
	}
}
