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

// SetForecast records the product's estimate of a time, if it gave one, and the actual time.
func (s Sample) SetForecast(foretold, took float64) {
	if foretold > 0 {
		s[Foretold], s[Left] = foretold, took
		s.Set(Forecast, foretold/took)
	}
}

func forecast(task string) Line {
	return Line{Title: "Estimated time divided by actual time, for " + task, Figure: Forecast, Unit: "×", AtLeast: 0.5, AtMost: 2}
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
		rate(fmt.Sprintf("Rate of copying %d MiB to an empty broker, without clients", large.MiB), "copy to an empty broker", 1.5),
		forecast("a copy as segment files"))

	loaded := refill("refill-load", "bco", large, rate("Rate of a copy while clients write 1,000 single records a second", "", 0),
		Line{Title: "p99 latency at 1,000 single records a second, during a copy", Short: "p99 during a copy",
			Figure: P99, Unit: "ms", Against: Native, AtMost: 0.5},
		Line{Title: "p99 latency during a copy (ratio: to p99 without a copy)", Figure: P99, Unit: "ms", Over: "latency", AtMost: 2})
	loaded.Load = busy

	produce := refill("refill-produce", "b", large,
		Line{Title: "Rate of a copy by Produce (ratio: to a copy as segment files)", Figure: MiB, Unit: "MiB/s", Over: idle.ID},
		forecast("a copy by Produce"))
	produce.ByProduce, produce.Rounds = true, 1

	apart := refill("refill-apart", "bco", large, rate("Rate of a copy, machines 2 ms apart", "2 ms apart, a copy", 0))
	apart.Apart, apart.Rounds = near, 2

	stored := Stored{MiB: 128 * span, Partitions: 6, BatchRecords: 10, Record: 100}
	small := refill("refill-small", "bc", stored,
		rate(fmt.Sprintf("Rate of copying %d MiB in batches of 10 records of 100 B", stored.MiB), "a copy of small batches", 0))
	small.Rounds = 2

	return []Row{idle, loaded, produce, apart, small}
}

// oldRows have few records, which cannot hide what the offsets cost.
func oldRows() []Row {
	pair := func(id, partitions string, gap int64) []Row {
		young := Stored{MiB: 100, Partitions: 100, BatchRecords: 64, Record: 1024, Gap: gap}
		old := young
		old.Start = highOffset
		title := "Time to copy 100 MiB in 100 " + partitions + " at offset "
		return []Row{
			refill(id, "b", young, Line{Title: title + "0", Figure: Wait, Unit: "s"}),
			refill(id+"-old", "b", old, Line{Title: title + "10¹² (ratio: to offset 0)", Figure: Wait, Unit: "s", Over: id, AtMost: 1}),
		}
	}

	// A segment spans fewer than 2³¹ offsets, so each of a partition's 16 batches needs its own.
	spread := refill("refill-spread", "b", Stored{MiB: 100, Partitions: 100, BatchRecords: 64, Record: 1024, Gap: highOffset / 16},
		Line{Title: "Time to copy 100 MiB in 100 compacted partitions, spread over 10¹² offsets (ratio: to offset 0)",
			Figure: Wait, Unit: "s", Over: "refill-compacted"})
	spread.Extra = true

	return slices.Concat(pair("refill-plain", "partitions", 0), pair("refill-compacted", "compacted partitions", 1000), []Row{spread})
}

func restoreRows(span int) []Row {
	stored := Stored{MiB: 1024 * span / 3, Partitions: 6, BatchRecords: 64, Record: 1024, Start: highOffset}
	same := refill("restore-refill", "b", stored,
		Line{Title: fmt.Sprintf("Time to copy %d MiB at offset 10¹²", stored.MiB), Figure: Wait, Unit: "s"})
	same.Rounds = 2
	return []Row{same, {ID: "restore", Kind: Restore, Sides: "b", Rounds: same.Rounds, Stored: stored, Lines: []Line{
		{Title: fmt.Sprintf("Time to restore %d MiB at offset 10¹² from the backup (ratio: to a copy)", stored.MiB),
			Figure: Wait, Unit: "s", Over: same.ID, AtMost: 1},
		forecast("a restore")}}}
}
