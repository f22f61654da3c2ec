package report

import (
	"fmt"
	"slices"
)

// Stored is the topic that a copy or a restore copies.
type Stored struct {
	MiB int // of values
	// BatchRecords is 0 for what LargeLoad's producers write. The other fields are then unused.
	BatchRecords int
	Partitions   int
	Record       int   // bytes of a value
	Start        int64 // the log start offset
	Gap          int64 // offsets without a record before each batch; with any, the topic is compacted
}

const highOffset = 1_000_000_000_000

// SetForecast notes a time that was foretold, if one was, beside the real one.
func (s Sample) SetForecast(foretold, took float64) {
	if foretold > 0 {
		s[Foretold], s[Left] = foretold, took
		s.Set(Forecast, foretold/took)
	}
}

func forecast(by string) Line {
	return Line{Title: "The same: the time that " + by + " foretells, over the real one", Figure: Forecast, Unit: "×", AtLeast: 0.5, AtMost: 2}
}

// refill is a row without clients.
func refill(id, sides string, stored Stored, lines ...Line) Row {
	nobody := Load{Partitions: busy.Partitions, Record: busy.Record}
	return Row{ID: id, Kind: Refill, Load: nobody, Sides: sides, Rounds: FewRounds, Stored: stored, Lines: lines}
}

func refillRows(span int) []Row {
	rate := func(title, short string, goal float64) Line {
		return Line{Title: title, Short: short, Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: goal}
	}
	large := Stored{MiB: 512 * span}
	idle := refill("refill", "bco", large,
		rate(fmt.Sprintf("A wiped broker is filled again with %d MiB, without clients", large.MiB), "filling a broker", 1.5), forecast("status"))

	loaded := refill("refill-load", "bco", large, rate("That copy beside 1,000 single records a second", "", 0),
		Line{Title: "Their p99 meanwhile", Short: "p99 during a copy", Figure: P99, Unit: "ms", Against: Native, AtMost: 0.5},
		Line{Title: "The same, over that without a copy", Figure: P99, Unit: "ms", Over: "latency", AtMost: 2})
	loaded.Load = busy

	produce := refill("refill-produce", "b", large,
		Line{Title: "A copy by Produce, over one by segment files", Figure: MiB, Unit: "MiB/s", Over: idle.ID}, forecast("status"))
	produce.ByProduce, produce.Rounds = true, 1

	apart := refill("refill-apart", "bco", large, rate("A copy with machines 2 ms apart", "2 ms apart, a copy", 0))
	apart.Apart, apart.Rounds = near, 2

	stored := Stored{MiB: 128 * span, Partitions: 6, BatchRecords: 10, Record: 100}
	small := refill("refill-small", "bc", stored,
		rate(fmt.Sprintf("A copy of %d MiB in batches of 10 records of 100 B", stored.MiB), "a copy of small batches", 0))
	small.Rounds = 2

	return []Row{idle, loaded, produce, apart, small}
}

// oldRows have few records, which cannot hide what the offsets cost.
func oldRows() []Row {
	pair := func(id, partitions string, gap int64) []Row {
		young := Stored{MiB: 100, Partitions: 100, BatchRecords: 64, Record: 1024, Gap: gap}
		old := young
		old.Start = highOffset
		return []Row{
			refill(id, "b", young, Line{Title: "A copy of 100 MiB in 100 " + partitions + " at offset 0", Figure: Wait, Unit: "s"}),
			refill(id+"-old", "b", old, Line{Title: "The same at offset 10¹², over that", Figure: Wait, Unit: "s", Over: id, AtMost: 1}),
		}
	}

	// A segment spans fewer than 2³¹ offsets, so each of a partition's 16 batches needs its own.
	spread := refill("refill-spread", "b", Stored{MiB: 100, Partitions: 100, BatchRecords: 64, Record: 1024, Gap: highOffset / 16},
		Line{Title: "The same spread from offset 0 to 10¹², over those at 0", Figure: Wait, Unit: "s", Over: "refill-compacted"})
	spread.Extra = true

	return slices.Concat(pair("refill-plain", "partitions", 0), pair("refill-compacted", "compacted partitions", 1000), []Row{spread})
}

func restoreRows(span int) []Row {
	stored := Stored{MiB: 1024 * span / 3, Partitions: 6, BatchRecords: 64, Record: 1024, Start: highOffset}
	same := refill("restore-refill", "b", stored, Line{Title: fmt.Sprintf("A copy of %d MiB at offset 10¹²", stored.MiB), Figure: Wait, Unit: "s"})
	same.Rounds = 2
	return []Row{same, {ID: "restore", Kind: Restore, Sides: "b", Rounds: same.Rounds, Stored: stored, Lines: []Line{
		{Title: "A restore of the same until it is served, over that", Figure: Wait, Unit: "s", Over: same.ID, AtMost: 1}, forecast("the plan")}}}
}
