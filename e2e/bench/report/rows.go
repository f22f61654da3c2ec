// Package report has the rows of make bench with their goals, keeps a run's samples, and
// makes tables and a chart of them. It measures nothing.
package report

import (
	"fmt"
	"regexp"
	"slices"
	"time"
)

// The sides of a comparison, as ONLY names them.
const (
	Plain    = "a"
	Lockstep = "b"
	Native   = "c"
	Flushed  = "d"
	Older    = "o"
)

// sides are in the order of the columns.
var sides = []string{Lockstep, Native, Flushed, Plain, Older}

// Names are the headings of the sides.
var Names = map[string]string{Plain: "One plain broker", Lockstep: "Lockstep", Native: "Native cluster",
	Flushed: "Native, flushed", Older: "Older build"}

// Kind is how a row is measured.
type Kind int

const (
	Throughput Kind = iota
	PerfTest
	Consume
	Latency
	SlowFollower
	Transactions
	Traffic
	DiskWrites
	CatchUp
	TransactionsCatchUp
	Kill
	Idle
	Accept
	QueueDrain
	QueueHang
	QueueDeath
	QueueKill
	Refill
	Restore
)

// Load is what a row's producers send.
type Load struct {
	Partitions int
	Producers  int
	Record     int     // bytes of a value
	Window     int     // records that one producer has in flight
	Codec      string  // empty for none
	Rate       float64 // records a second of all producers; 0: as many as are acknowledged
	// Transaction is how long a producer sends before it commits; 0: there are none. With it, Rate
	// counts transactions of one record for each partition.
	Transaction time.Duration
}

// Row is one experiment.
type Row struct {
	ID    string
	Kind  Kind
	Load  Load
	Sides string // who takes part
	TLS   bool   // between the nodes
	Extra bool   // not in a whole run, unless MORE or ROWS asks for it
	Poll  int32  // records that a share consumer asks for
	Lines []Line
	// Apart is the round trip between the machines, and Far that to one of them if it is longer.
	Apart, Far time.Duration

	Rounds    int    // the most samples of a side; 0: as many as the run has rounds
	Stored    Stored // what a refill or a restore copies
	ByProduce bool   // the nodes may not write segment files
}

// Line is a line of the table: one figure of a row.
type Line struct {
	Title   string
	Short   string // in the chart; a line without it is not drawn
	Figure  string // of the samples
	Unit    string
	Against string // the side that the ratio and the goal refer to; empty: the goal is in Unit
	AtLeast float64
	AtMost  float64
	Over    string // in place of Against: the row whose figure for Lockstep they refer to
	InUnit  bool   // the goal is, although there is a ratio
}

// FirstLoad is the load of the first row, which other rows refer to.
var FirstLoad = Load{Partitions: 6, Producers: 64, Record: 100, Window: 64}

// LargeLoad makes large batches.
var LargeLoad = Load{Partitions: 6, Producers: 8, Record: 1024, Window: 2048}

// The rows of which the table of CPU is made.
const (
	FirstRow    = "window64"
	smallestRow = "window4"
	largeRow    = "large"
)

// BudgetMiB is the default of limits.memory_budget, with which the nodes run.
const BudgetMiB = 1024

// AwaySpans is how many spans the node of the row catch-up is away.
const AwaySpans = 20

// BrokerAway is how long the broker of the row catch-up-transactions is suspended.
const BrokerAway = 40 * time.Second

// near is the round trip between the zones of a region.
const near = 2 * time.Millisecond

// FewRounds is for samples that take long, or whose sides differ by far more than they scatter.
const FewRounds = 3

// Rows are all rows, for samples of so many seconds.
func Rows(span int) []Row {
	return slices.Concat(throughputRows(), transactionRows(), consumeRows(), latencyRows(), distanceRows(), queueRows(), otherRows(span), refillRows(span), oldRows(), restoreRows(span))
}

func throughputRows() []Row {
	row := func(id, title, short string, goal float64, load Load) Row {
		return Row{ID: id, Load: load, Sides: "abcdo", Extra: goal == 0,
			Lines: []Line{{Title: title, Short: short, Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: goal}}}
	}
	extra := func(id string, partitions, producers, record int, codec string) Row {
		title := fmt.Sprintf("Large batches: partitions %d, producers %d, %d B %s", partitions, producers, record, codec)
		return row(id, title, "", 0, Load{Partitions: partitions, Producers: producers, Record: record, Window: 16 << 20 / record / producers, Codec: codec})
	}
	few, wide, snappy := FirstLoad, FirstLoad, FirstLoad
	few.Window, wide.Partitions, snappy.Codec = 4, 48, "snappy"
	perf := row("perf-test", "Kafka's `producer-perf-test`, 1 KiB, defaults", "producer-perf-test, 1 KiB", 1, Load{Partitions: 6, Record: 1024})
	perf.Kind = PerfTest
	large := row(largeRow, "8 producers, 1 KiB, 2,048 in flight each", "8 producers, 1 KiB, large batches", 0.8, LargeLoad)
	large.Lines = append(large.Lines, Line{Title: "The same: p99", Short: "large batches, p99", Figure: P99, Unit: "ms", Against: Native, AtMost: 1.5})
	return []Row{
		row(FirstRow, "64 producers, 100 B, 64 records in flight each", "64 producers, 100 B, 64 in flight", 3, FirstLoad),
		row(smallestRow, "The same with 4 in flight", "with 4 in flight", 2, few),
		row("partitions48", "The first row with 48 partitions", "with 48 partitions", 1.5, wide),
		row("snappy", "The first row with snappy", "with snappy", 1.2, snappy),
		perf,
		large,
		extra("large-one", 1, 1, 1024, ""),
		extra("large-100b", 6, 1, 100, ""),
		extra("large-lz4", 6, 8, 1024, "lz4"),
		extra("large-48", 48, 8, 1024, ""),
		extra("large-zstd", 48, 64, 10240, "zstd"),
	}
}

func transactionRows() []Row {
	heavy := LargeLoad
	heavy.Transaction = 100 * time.Millisecond
	light := Load{Partitions: 6, Producers: 4, Record: 1024, Window: 64, Rate: 20, Transaction: time.Nanosecond}
	return []Row{
		{ID: "transactions", Kind: Transactions, Load: heavy, Sides: "bcdo", Lines: []Line{
			{Title: "8 producers, 1 KiB, transactions of 100 ms", Short: "transactions of 100 ms", Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: 0.8}}},
		{ID: "commit", Kind: Transactions, Load: light, Sides: "bco", Lines: []Line{
			{Title: "20 transactions a second: p50 of the commit", Short: "a commit, p50", Figure: P50, Unit: "ms", Against: Native, AtMost: 1.5},
			{Title: "The same: p50 from the first record to the commit", Figure: Transaction, Unit: "ms", Against: Native}}},
	}
}

// The loads of single records.
var (
	sparse = Load{Partitions: 6, Producers: 8, Record: 1000, Window: 10000, Rate: 50}
	calm   = Load{Partitions: 6, Producers: 64, Record: 100, Window: 10000, Rate: 200}
	busy   = Load{Partitions: 6, Producers: 64, Record: 100, Window: 10000, Rate: 1000}
)

func latencyRows() []Row {
	costs := []Line{{Title: "The same: the nodes' CPU for each record", Figure: RecordCPU, Unit: "ms"},
		{Title: "The same: the nodes' context switches for each record", Figure: RecordSwitches}}
	return []Row{
		{ID: "latency200", Kind: Latency, Load: calm, Sides: "abco", Lines: append([]Line{
			{Title: "200 single records a second: p50", Figure: P50, Unit: "ms", Against: Native, AtMost: 1}}, costs...)},
		{ID: "latency-tls", Kind: Latency, Load: calm, Sides: "bo", TLS: true, Lines: []Line{
			{Title: "The same with TLS between the nodes: p50", Figure: P50, Unit: "ms"}, costs[0]}},
		{ID: "latency", Kind: Latency, Load: busy, Sides: "abco", Lines: append([]Line{
			{Title: "1,000 single records a second: p50", Figure: P50, Unit: "ms", Against: Native, AtMost: 1.5},
			{Title: "1,000 single records a second: p99", Figure: P99, Unit: "ms", Against: Native, AtMost: 1}}, costs...)},
		{ID: "slow", Kind: SlowFollower, Load: busy, Sides: "bco", Lines: []Line{
			{Title: "The same with one slow follower: p99", Short: "p99 with a slow follower", Figure: P99, Unit: "ms", Against: Native}}},
		{ID: "written", Kind: DiskWrites, Load: sparse, Sides: "bo", Lines: []Line{
			{Title: "50 single records of 1 kB a second: written to a machine's disk for each", Figure: RecordDisk, Unit: "kB", AtMost: 6}}},
	}
}

func distanceRows() []Row {
	latency := func(id, rate string, load Load) Row {
		return Row{ID: id, Kind: Latency, Load: load, Sides: "bco", Apart: near, Lines: []Line{
			{Title: "Machines 2 ms apart, " + rate + " single records a second: p50", Short: "2 ms apart, " + rate + " records/s, p50", Figure: P50, Unit: "ms", Against: Native, AtMost: 0.8},
			{Title: "The same: p99", Short: "2 ms apart, " + rate + " records/s, p99", Figure: P99, Unit: "ms", Against: Native, AtMost: 0.5}}}
	}
	return []Row{
		latency("apart200", "200", calm),
		latency("apart1000", "1,000", busy),
		{ID: "far", Kind: Latency, Load: calm, Sides: "bco", Apart: near, Far: 20 * time.Millisecond, Lines: []Line{
			{Title: "One of them 20 ms away, 200 records a second to the others, after their pause: p50", Short: "one 20 ms away, p50", Figure: P50, Unit: "ms", Against: Native, AtMost: 0.3},
			{Title: "The same, over that without a far machine", Figure: P50, Unit: "ms", Over: "apart200", AtMost: 1.5}}},
		{ID: "apart64", Load: FirstLoad, Sides: "bco", Apart: near, Lines: []Line{
			{Title: "Machines 2 ms apart, the first row's 64 producers", Short: "2 ms apart, 64 producers", Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: 3}}},
		{ID: "apart-large", Load: LargeLoad, Sides: "bco", Apart: 30 * time.Millisecond, Lines: []Line{
			{Title: "Machines 30 ms apart, large batches", Short: "30 ms apart, large batches", Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: 0.8}}},
	}
}

func consumeRows() []Row {
	return []Row{
		{ID: "consume", Kind: Consume, Load: FirstLoad, Sides: "abco", Lines: []Line{
			{Title: "Consuming what the first row wrote", Short: "consuming the first row", Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: 1}}},
		{ID: "consume-large", Kind: Consume, Load: LargeLoad, Sides: "bco", Extra: true, Lines: []Line{
			{Title: "Consuming large batches", Figure: MiB, Unit: "MiB/s", Against: Native}}},
	}
}

func queueRows() []Row {
	light := Load{Partitions: 6, Producers: 1, Record: 100, Window: 100000, Rate: 200}
	single, backlog := light, FirstLoad
	single.Partitions, backlog.Partitions = 1, 1
	return []Row{
		{ID: "queue-accept", Kind: Accept, Load: single, Rounds: FewRounds, Sides: "bc", Lines: []Line{
			{Title: "A share consumer of 200 records a second: p50 of a confirmed accept", Short: "a confirmed accept, p50", Figure: P50, Unit: "ms", Against: Native, AtMost: 1.2},
			{Title: "The same: from subscribing to the first record", Figure: Wait, Unit: "s", Against: Native, AtMost: 1, InUnit: true}}},
		{ID: "queue-drain", Kind: QueueDrain, Load: FirstLoad, Poll: 500, Rounds: FewRounds, Sides: "bc", Lines: []Line{
			{Title: "8 share consumers accept what the first row wrote", Short: "8 share consumers", Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: 1.5}}},
		{ID: "queue-ten", Kind: QueueDrain, Load: FirstLoad, Poll: 10, Rounds: FewRounds, Sides: "bc", Lines: []Line{
			{Title: "The same, 10 records at a time: traffic for each record of 100 B", Figure: Bytes, Unit: "B", Against: Native, AtMost: 200, InUnit: true}}},
		{ID: "queue-hang", Kind: QueueHang, Load: backlog, Poll: 100, Sides: "bc", Lines: []Line{
			{Title: "One of a partition's 4 share consumers hangs: the others' rate", Figure: Kept, Unit: "%", AtLeast: 90}}},
		{ID: "queue-death", Kind: QueueDeath, Load: light, Sides: "bc", Lines: []Line{
			{Title: "One of 3 share consumers dies, until its records come again", Figure: Wait, Unit: "s", AtMost: 1}}},
		{ID: "queue-kill", Kind: QueueKill, Load: light, Sides: "bc", Lines: []Line{
			{Title: "`kill -9` of a leader, until accepts are confirmed again", Figure: Wait, Unit: "s", Against: Native, AtMost: 2, InUnit: true}}},
	}
}

func otherRows(span int) []Row {
	ledger := Load{Partitions: 1, Producers: 8, Record: 1024, Window: 64, Transaction: time.Nanosecond}
	return []Row{
		{ID: "kill", Kind: Kill, Load: Load{Partitions: 6, Producers: 1, Record: 100, Window: 100000, Rate: 200}, Sides: "bco", Lines: []Line{
			{Title: "Pause after `kill -9` of a leader", Short: "pause after kill -9", Figure: Wait, Unit: "s", Against: Native, AtMost: 0.3, InUnit: true}}},
		{ID: "sessions", Kind: Traffic, Load: Load{Partitions: 600, Producers: 1, Record: 4, Window: 1000}, Sides: "abo", Lines: []Line{
			{Title: "A consumer of 600 idle partitions: traffic for each record", Figure: Bytes, Unit: "B", Against: Plain, AtMost: 2}}},
		{ID: "catch-up", Kind: CatchUp, Load: FirstLoad, Sides: "bo", Lines: []Line{
			{Title: fmt.Sprintf("A node that was away for %d s under half of the first row's load catches up", AwaySpans*span), Figure: Wait, Unit: "s", AtMost: 15}}},
		{ID: "catch-up-transactions", Kind: TransactionsCatchUp, Load: ledger, Sides: "bo", Lines: []Line{
			{Title: fmt.Sprintf("A broker that was away for %.0f s catches up with 8 producers of small transactions", BrokerAway.Seconds()), Figure: Wait, Unit: "s", AtMost: 15},
			{Title: "The same: their rate meanwhile, of that before it left", Figure: Kept, Unit: "%"}}},
		{ID: "idle", Kind: Idle, Load: Load{Partitions: 6}, Sides: "bo", Lines: []Line{
			{Title: "An idle node: CPU", Figure: IdleCPU, Unit: "% of a core", AtMost: 1.5},
			{Title: "An idle node: memory", Figure: Resident, Unit: "MiB"}}},
	}
}

// Select returns the rows whose id the pattern matches whole. If there is none, it returns
// those with the pattern in a title. The empty pattern selects the rows of a whole run.
func Select(rows []Row, pattern string, more bool) ([]Row, error) {
	if pattern == "" {
		return Keep(rows, func(r Row) bool { return more || !r.Extra }), nil
	}
	inTitle, err := regexp.Compile(pattern)
	if err != nil {
		return nil, fmt.Errorf("ROWS: %w", err)
	}
	inTitle.Longest()
	found := Keep(rows, func(r Row) bool { return inTitle.FindString(r.ID) == r.ID })
	if len(found) == 0 {
		found = Keep(rows, func(r Row) bool {
			return (more || !r.Extra) && slices.ContainsFunc(r.Lines, func(l Line) bool { return inTitle.MatchString(l.Title) })
		})
	}
	if len(found) == 0 {
		var ids []string
		for _, r := range rows {
			ids = append(ids, r.ID)
		}
		return nil, fmt.Errorf("ROWS=%q matches no row: use one of %v", pattern, ids)
	}
	return found, nil
}

// Keep returns the rows that are ok.
func Keep(rows []Row, ok func(Row) bool) []Row {
	return slices.DeleteFunc(slices.Clone(rows), func(r Row) bool { return !ok(r) })
}
