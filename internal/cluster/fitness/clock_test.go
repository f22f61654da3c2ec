package fitness

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

const unknown = time.Duration(math.MinInt64)

// look is one judgement: how far the own clock and those of other voters are off.
type look struct {
	own       time.Duration
	others    []time.Duration
	confirmed bool // the others say that of theirs
}

func (l look) next(c Clock, voters int, now time.Time) Clock {
	readings := []Reading{{WallMs: now.Add(l.own).UnixMilli()}}
	for _, off := range l.others {
		readings = append(readings, Reading{now.Add(off).UnixMilli(), l.confirmed})
	}
	return c.Next(readings[0].WallMs, readings, voters, now)
}

func TestClock(t *testing.T) {
	type offs = []time.Duration
	const s, h = time.Second, time.Hour
	right := look{others: offs{0, 0}}
	for name, c := range map[string]struct {
		voters                  int
		looks                   []look // an hour apart
		offset, deleteBy, stamp time.Duration
	}{
		"all are right":                   {3, []look{right}, 0, 0, 0},
		"all differ a little":             {3, []look{{2 * s, offs{-s, s}, false}}, s, s, 2 * s},
		"it starts a year ahead":          {3, []look{{year, offs{0, 0}, false}}, year, 0, 0},
		"it jumps back":                   {3, []look{right, {-h, offs{0, 0}, true}}, -h, 0, 0},
		"it is set right again":           {3, []look{{year, offs{0, 0}, true}, right}, 0, 0, 0},
		"another one is ahead":            {3, []look{{0, offs{year, 0}, false}}, 0, 0, 0},
		"another one is behind":           {3, []look{{0, offs{-year, 0}, false}}, 0, 0, 0},
		"two of five are ahead":           {5, []look{{year, offs{year, 0, 0, 0}, false}}, year, 0, 0},
		"all are set at once":             {3, []look{right, {h, offs{h, h}, false}}, 0, h, h},
		"all three disagree":              {3, []look{{2 * year, offs{year, 0}, false}}, 0, 0, 2 * year},
		"no other clock is known":         {3, []look{{year, nil, false}}, 0, unknown, year},
		"two of five are known":           {5, []look{{0, offs{0}, false}}, 0, unknown, 0},
		"of two, it jumps ahead":          {3, []look{right, {year, offs{0}, true}}, year, 0, year},
		"of two, it jumps back":           {3, []look{right, {-year, offs{0}, true}}, -year, -year, 0},
		"of two, the other jumps ahead":   {3, []look{right, {0, offs{year}, false}}, 0, 0, 0},
		"of two, the other jumps back":    {3, []look{right, {0, offs{-year}, false}}, 0, -year, 0},
		"of two, it restarts behind":      {3, []look{{-year, offs{0}, true}}, -year, -year, 0},
		"two start, and it is behind":     {2, []look{{-year, offs{0}, false}}, 0, -year, 0},
		"alone":                           {1, []look{{}, {}}, 0, 0, 0},
		"alone, it drifts":                {1, []look{{}, {own: 20 * s}, {own: 40 * s}}, 0, 40 * s, 40 * s},
		"alone, it jumps ahead and stays": {1, []look{{}, {own: year}, {own: year}}, year, 0, year},
		"alone, it jumps back":            {1, []look{{}, {own: -h}}, -h, -h, 0},
		"alone, it jumps and returns":     {1, []look{{}, {own: year}, {}}, 0, 0, 0},
	} {
		var clock Clock
		now, wall := start, int64(0)
		for _, l := range c.looks {
			now = now.Add(h)
			clock, wall = l.next(clock, c.voters, now), now.Add(l.own).UnixMilli()
		}
		deleteBy, stamp := unknown, time.UnixMilli(clock.TimestampMs(wall)).Sub(now)
		if ms, known := clock.DeleteByMs(); known {
			deleteBy = time.UnixMilli(ms).Sub(now)
		}
		if clock.Offset != c.offset || deleteBy != c.deleteBy || stamp != c.stamp || clock.Wrong() != (c.offset.Abs() >= h) {
			t.Errorf("%s: offset %s, deletes by %s, stamps %s; want %s, %s, %s", name, clock.Offset, deleteBy, stamp, c.offset, c.deleteBy, c.stamp)
		}
		if !clock.StillValid(wall+h.Milliseconds(), now.Add(h)) || clock.StillValid(wall+h.Milliseconds(), now) || clock.StillValid(wall, now.Add(h)) {
			t.Errorf("%s: a jump is not told from the passing of time", name)
		}
	}
}

// The clocks of a minority jump to any value, while nodes restart and miss each other. No node ever deletes
// by a time that has not come, and none that hears a majority's clocks gives records one that is over.
func TestAMinorityOfClocksDeletesNothing(t *testing.T) {
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		voters := 3 + 2*rnd.IntN(2)
		clocks, offs, now, known := make([]Clock, voters), make([]int64, voters), start, 0
		for range 500 {
			now = now.Add(time.Duration(rnd.IntN(5000)) * time.Millisecond)
			id := rnd.IntN(voters)
			switch rnd.IntN(10) {
			case 0:
				offs[rnd.IntN(voters/2)] = []int64{0, 3600e3, -3600e3, year.Milliseconds(), -year.Milliseconds(), 1 << 62, -1 << 62}[rnd.IntN(7)]
			case 1:
				clocks[id] = Clock{}
			}
			var readings []Reading
			for other, off := range offs {
				if wall := now.UnixMilli() + off; other == id || rnd.IntN(4) > 0 {
					readings = append(readings, Reading{wall, clocks[other].Confirmed && clocks[other].StillValid(wall, now)})
				}
			}
			wall := now.UnixMilli() + offs[id]
			clocks[id] = clocks[id].Next(wall, readings, voters, now)
			ms, ok := clocks[id].DeleteByMs()
			if !ok {
				continue
			}
			known++
			if stamp := clocks[id].TimestampMs(wall); ms > now.UnixMilli() || stamp < now.UnixMilli() {
				t.Fatalf("seed %d: at %d node %d deletes by %d and stamps %d, by %v", seed, now.UnixMilli(), id, ms, stamp, readings)
			}
		}
		if known < 250 {
			t.Errorf("seed %d: the time was known in %d of 500 judgements", seed, known)
		}
	}
}
