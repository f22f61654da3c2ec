package lookup

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"lockstep/internal/sys/finding"
)

// levels returns the levels of the findings during a time, without repetitions. It is "" while there is none.
func levels(d *Dialer, during time.Duration) (all []finding.Level) {
	for end := time.Now().Add(during); time.Now().Before(end); <-time.After(100 * time.Millisecond) {
		var level finding.Level
		if found := d.Findings(); found != nil {
			level = found[0].Level
		}
		all = append(all, level)
	}
	return slices.Compact(all)
}

func TestOnlyAnOutageForbidsARestart(t *testing.T) {
	for name, c := range map[string]struct {
		delay    time.Duration
		err      error
		verified bool
		want     finding.Level
	}{
		"no response":             {20 * time.Second, errTimeout, true, finding.Problem},
		"errors":                  {0, errTimeout, false, finding.Problem},
		"a peer's name is gone":   {0, errNotFound, true, finding.Problem},
		"a broker's name is gone": {0, errNotFound, false, finding.Warning}, // no address is remembered, so a restart loses none
		"one dead name server":    {5 * time.Second, nil, true, finding.Warning},
	} {
		simulate(t, c.verified, func(t *testing.T, s *site, d *Dialer) {
			d.Open()
			<-time.After(time.Second)
			s.set(c.delay, c.err, "old")
			if got := levels(d, 2*time.Minute); !slices.Equal(got, []finding.Level{"", c.want}) {
				t.Errorf("%s: the levels are %q, want %q alone", name, got, c.want)
			}

			s.set(0, nil, "old")
			<-time.After(lookupTimeout)
			if found := d.Findings(); found != nil {
				t.Errorf("%s: after the repair: %v", name, found)
			}
		})
	}
}

func TestLookupsThatFailForAMomentAreNotReported(t *testing.T) {
	simulate(t, true, func(t *testing.T, s *site, d *Dialer) {
		d.Open()
		<-time.After(time.Second)

		s.set(0, errTimeout)
		for range 5 {
			wantDial(t, d, "old", 0)
		}
		s.set(300*time.Millisecond, nil, "old") // so that status is read while the next lookup runs
		if got := levels(d, time.Minute); !slices.Equal(got, []finding.Level{""}) {
			t.Errorf("the levels are %q", got)
		}
	})
}

func TestStoppedPeerIsNotBlamedOnDNS(t *testing.T) {
	for name, c := range map[string]struct {
		delay time.Duration
		err   error
	}{
		"its name is gone":                     {0, errNotFound},
		"the name server fails":                {0, errTimeout},
		"the query is forwarded and gets lost": {20 * time.Second, errTimeout},
	} {
		simulate(t, true, func(t *testing.T, s *site, d *Dialer) {
			var stopped atomic.Bool
			connected := d.cfg.InUse
			d.cfg.InUse = func() []string {
				if stopped.Load() {
					return nil
				}
				return connected()
			}
			d.Open()
			<-time.After(time.Second)

			stopped.Store(true)
			s.set(c.delay, c.err)
			for range 60 {
				_, _ = d.Dial(t.Context(), "kafka:1") // only the lookup matters
				if got := levels(d, time.Second/2); !slices.Equal(got, []finding.Level{""}) {
					t.Fatalf("%s: the levels are %q", name, got)
				}
			}
		})
	}
}

func TestPeerThatWasNeverFoundIsBlamedOnDNS(t *testing.T) {
	simulate(t, true, func(t *testing.T, s *site, d *Dialer) {
		d.cfg.InUse = func() []string { return nil }
		s.set(0, errTimeout)
		for range failingAfter {
			<-time.After(refreshEvery)
			_, _ = d.Dial(t.Context(), "kafka:1") // only the lookup matters
		}
		if got := levels(d, time.Second); !slices.Equal(got, []finding.Level{finding.Warning}) {
			t.Errorf("the levels are %q", got)
		}
	})
}
