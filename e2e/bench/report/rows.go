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
	JavaProducer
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
	// Consumed says that the topic is a migrated one, and that a consumer waits at its end.
	Consumed bool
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
	Title   string // must be understood without the lines around it
	Short   string // in the chart; a line without it is not drawn
	Figure  string // of the samples
	Unit    string
	Against string // the side that the ratio and the goal refer to; empty: the goal is in Unit
	AtLeast float64
	AtMost  float64
	Over    string // in place of Against: the row whose figure for Lockstep they refer to
	InUnit  bool   // the goal is, although there is a ratio
}

// FirstLoad is the load of the first row. The titles call it "small batches".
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
	return slices.Concat(throughputRows(), transactionRows(), consumeRows(), latencyRows(), consumedRows(), distanceRows(), queueRows(), otherRows(span), refillRows(span), oldRows(), restoreRows(span))
}

func throughputRows() []Row {
	row := func(id, title, short string, goal float64, load Load) Row {
		return Row{ID: id, Load: load, Sides: "abcdo", Extra: goal == 0,
			Lines: []Line{{Title: title, Short: short, Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: goal}}}
	}
	extra := func(id string, partitions, producers, record int, codec string) Row {
		title := fmt.Sprintf("Throughput of large batches: partitions %d, producers %d, records of %d B %s", partitions, producers, record, codec)
		return row(id, title, "", 0, Load{Partitions: partitions, Producers: producers, Record: record, Window: 16 << 20 / record / producers, Codec: codec})
	}
	few, wide, snappy := FirstLoad, FirstLoad, FirstLoad
	few.Window, wide.Partitions, snappy.Codec = 4, 48, "snappy"
	perf := row("perf-test", "Throughput of Kafka's `producer-perf-test`: 1 KiB records, default settings", "producer-perf-test, 1 KiB", 1,
		Load{Partitions: 6, Record: 1024})
	perf.Kind = PerfTest
	java := func(codec string) Row {
		title := "Throughput of a Java producer with " + codec + ": 1 KiB records of JSON, default settings"
		r := row("java-"+codec, title, "Java producer, "+codec, 2, Load{Partitions: 6, Record: 1024, Codec: codec})
		r.Kind = JavaProducer
		r.Sides = "abco"
		return r
	}
	large := row(largeRow, "Throughput of large batches: 8 producers, 1 KiB records, 2,048 in flight each", "large batches", 0.8, LargeLoad)
	large.Lines = append(large.Lines,
		Line{Title: "p99 latency of large batches at full throughput", Short: "large batches, p99",
			Figure: P99, Unit: "ms", Against: Native, AtMost: 1.5})
	return []Row{
		row(FirstRow, "Throughput of small batches: 64 producers, 100 B records, 64 in flight each", "small batches", 3, FirstLoad),
		row(smallestRow, "Throughput of the smallest batches: 64 producers, 100 B records, 4 in flight each", "smallest batches", 2, few),
		row("partitions48", "Throughput of small batches in 48 partitions", "small batches, 48 partitions", 1.5, wide),
		row("snappy", "Throughput of small batches with snappy", "small batches, snappy", 1.2, snappy),
		perf,
		java("lz4"),
		java("zstd"),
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
			{Title: "Throughput of transactions: 8 producers, 1 KiB records, a commit every 100 ms", Short: "transactions of 100 ms",
				Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: 0.8}}},
		{ID: "commit", Kind: Transactions, Load: light, Sides: "bco", Lines: []Line{
			{Title: "Median latency of a commit at 20 transactions a second", Short: "a commit, p50",
				Figure: P50, Unit: "ms", Against: Native, AtMost: 1.5},
			{Title: "Median time from first record to commit at 20 transactions a second", Figure: Transaction, Unit: "ms", Against: Native}}},
	}
}

// The loads of single records.
var (
	sparse = Load{Partitions: 6, Producers: 8, Record: 1000, Window: 10000, Rate: 50}
	calm   = Load{Partitions: 6, Producers: 64, Record: 100, Window: 10000, Rate: 200}
	busy   = Load{Partitions: 6, Producers: 64, Record: 100, Window: 10000, Rate: 1000}
)

func latencyRows() []Row {
	costs := func(load string) []Line {
		return []Line{{Title: "CPU time of all nodes for each record at " + load, Figure: RecordCPU, Unit: "ms"},
			{Title: "Context switches of all nodes for each record at " + load, Figure: RecordSwitches}}
	}
	const calmRate, busyRate = "200 single records a second", "1,000 single records a second"
	const withTLS = calmRate + ", with TLS between the nodes"
	return []Row{
		{ID: "latency200", Kind: Latency, Load: calm, Sides: "abco", Lines: append([]Line{
			{Title: "Median latency at " + calmRate, Figure: P50, Unit: "ms", Against: Native, AtMost: 1}}, costs(calmRate)...)},
		{ID: "latency-tls", Kind: Latency, Load: calm, Sides: "bo", TLS: true, Lines: []Line{
			{Title: "Median latency at " + withTLS, Figure: P50, Unit: "ms"}, costs(withTLS)[0]}},
		{ID: "latency", Kind: Latency, Load: busy, Sides: "abco", Lines: append([]Line{
			{Title: "Median latency at " + busyRate, Figure: P50, Unit: "ms", Against: Native, AtMost: 1.5},
			{Title: "p99 latency at " + busyRate, Figure: P99, Unit: "ms", Against: Native, AtMost: 1}}, costs(busyRate)...)},
		{ID: "slow", Kind: SlowFollower, Load: busy, Sides: "bco", Lines: []Line{
			{Title: "p99 latency at " + busyRate + ", with one slow follower", Short: "p99 with a slow follower",
				Figure: P99, Unit: "ms", Against: Native}}},
		{ID: "written", Kind: DiskWrites, Load: sparse, Sides: "bo", Lines: []Line{
			{Title: "Disk writes of one machine for each 1 kB record, at 50 records a second", Figure: RecordDisk, Unit: "kB", AtMost: 6}}},
	}
}

// consumedRows have TLS between the nodes, as lockstep init sets it up. The native cluster has none.
func consumedRows() []Row {
	row := func(id, rate string, load Load, apart time.Duration, produce, deliver float64) Row {
		load.Consumed = true
		at := " at " + rate + " single records a second"
		if apart > 0 {
			at += ", machines 2 ms apart"
		}
		return Row{ID: id, Kind: Latency, Load: load, Sides: "bco", TLS: true, Apart: apart, Lines: []Line{
			{Title: "Median latency with a consumer" + at, Figure: P50, Unit: "ms", Against: Native, AtMost: produce},
			{Title: "Median time from producer to consumer" + at, Figure: Delivery, Unit: "ms", Against: Native, AtMost: deliver},
			{Title: "CPU time of all nodes for each record with a consumer" + at, Figure: RecordCPU, Unit: "ms"}}}
	}
	return []Row{
		row("consumed200", "200", calm, 0, 0.6, 0.6),
		row("consumed1000", "1,000", busy, 0, 0, 0.8),
		row("consumed-apart", "200", calm, near, 0.7, 0),
	}
}

// WarmingLoad is a load with a consumer, at a rate at which a JVM soon compiles what it needs.
var WarmingLoad = Load{Partitions: 6, Producers: 64, Record: 100, Window: 10000, Rate: 2000, Consumed: true}

func distanceRows() []Row {
	latency := func(id, rate string, load Load) Row {
		title, short := " latency at "+rate+" single records a second, machines 2 ms apart", "2 ms apart, "+rate+" records/s, "
		return Row{ID: id, Kind: Latency, Load: load, Sides: "bco", Apart: near, Lines: []Line{
			{Title: "Median" + title, Short: short + "p50", Figure: P50, Unit: "ms", Against: Native, AtMost: 0.8},
			{Title: "p99" + title, Short: short + "p99", Figure: P99, Unit: "ms", Against: Native, AtMost: 0.5}}}
	}
	return []Row{
		latency("apart200", "200", calm),
		latency("apart1000", "1,000", busy),
		{ID: "far", Kind: Latency, Load: calm, Sides: "bco", Apart: near, Far: 20 * time.Millisecond, Lines: []Line{
			{Title: "Median latency at 200 single records a second, one follower 20 ms away", Short: "one follower 20 ms away, p50",
				Figure: P50, Unit: "ms", Against: Native, AtMost: 0.3},
			{Title: "Median latency with one follower 20 ms away (ratio: to all machines 2 ms apart)",
				Figure: P50, Unit: "ms", Over: "apart200", AtMost: 1.5}}},
		{ID: "apart64", Load: FirstLoad, Sides: "bco", Apart: near, Lines: []Line{
			{Title: "Throughput of small batches, machines 2 ms apart", Short: "2 ms apart, small batches",
				Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: 3}}},
		{ID: "apart-large", Load: LargeLoad, Sides: "bco", Apart: 30 * time.Millisecond, Lines: []Line{
			{Title: "Throughput of large batches, machines 30 ms apart", Short: "30 ms apart, large batches",
				Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: 0.8}}},
	}
}

func consumeRows() []Row {
	return []Row{
		{ID: "consume", Kind: Consume, Load: FirstLoad, Sides: "abco", Lines: []Line{
			{Title: "Throughput of one consumer, on records written in small batches", Short: "one consumer",
				Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: 1}}},
		{ID: "consume-large", Kind: Consume, Load: LargeLoad, Sides: "bco", Extra: true, Lines: []Line{
			{Title: "Throughput of one consumer, on records written in large batches", Figure: MiB, Unit: "MiB/s", Against: Native}}},
	}
}

func queueRows() []Row {
	light := Load{Partitions: 6, Producers: 1, Record: 100, Window: 100000, Rate: 200}
	single, backlog := light, FirstLoad
	single.Partitions, backlog.Partitions = 1, 1
	return []Row{
		{ID: "queue-accept", Kind: Accept, Load: single, Rounds: FewRounds, Sides: "bc", Lines: []Line{
			{Title: "Median latency of a share consumer's confirmed accept, at 200 records a second", Short: "a confirmed accept, p50",
				Figure: P50, Unit: "ms", Against: Native, AtMost: 1.2},
			{Title: "Time from a share consumer's subscription to its first record",
				Figure: Wait, Unit: "s", Against: Native, AtMost: 1, InUnit: true}}},
		{ID: "queue-drain", Kind: QueueDrain, Load: FirstLoad, Poll: 500, Rounds: FewRounds, Sides: "bc", Lines: []Line{
			{Title: "Throughput of 8 share consumers, on records written in small batches", Short: "8 share consumers",
				Figure: MiB, Unit: "MiB/s", Against: Native, AtLeast: 1.5}}},
		{ID: "queue-ten", Kind: QueueDrain, Load: FirstLoad, Poll: 10, Rounds: FewRounds, Sides: "bc", Lines: []Line{
			{Title: "Traffic for each 100 B record, when share consumers poll 10 records at a time",
				Figure: Bytes, Unit: "B", Against: Native, AtMost: 200, InUnit: true}}},
		{ID: "queue-hang", Kind: QueueHang, Load: backlog, Poll: 100, Sides: "bc", Lines: []Line{
			{Title: "Rate that three share consumers of a partition keep when a fourth hangs", Figure: Kept, Unit: "%", AtLeast: 90}}},
		{ID: "queue-death", Kind: QueueDeath, Load: light, Sides: "bc", Lines: []Line{
			{Title: "Time until the records of a dead share consumer are delivered again", Figure: Wait, Unit: "s", AtMost: 1}}},
		{ID: "queue-kill", Kind: QueueKill, Load: light, Sides: "bc", Lines: []Line{
			{Title: "Pause of share consumers' accepts after `kill -9` of a leader",
				Figure: Wait, Unit: "s", Against: Native, AtMost: 2, InUnit: true}}},
	}
}

func otherRows(span int) []Row {
	ledger := Load{Partitions: 1, Producers: 8, Record: 1024, Window: 64, Transaction: time.Nanosecond}
	return []Row{
		{ID: "kill", Kind: Kill, Load: Load{Partitions: 6, Producers: 1, Record: 100, Window: 100000, Rate: 200}, Sides: "bco", Lines: []Line{
			{Title: "Failover: pause of writes after `kill -9` of a leader", Short: "pause after kill -9",
				Figure: Wait, Unit: "s", Against: Native, AtMost: 0.3, InUnit: true}}},
		{ID: "sessions", Kind: Traffic, Load: Load{Partitions: 600, Producers: 1, Record: 4, Window: 1000}, Sides: "abo", Lines: []Line{
			{Title: "Traffic for each record to a consumer of 600 idle partitions (ratio: to one plain broker)",
				Figure: Bytes, Unit: "B", Against: Plain, AtMost: 2}}},
		{ID: "catch-up", Kind: CatchUp, Load: FirstLoad, Sides: "bo", Lines: []Line{
			{Title: fmt.Sprintf("Catch-up time of a node that was down for %d s, at half the throughput of small batches", AwaySpans*span),
				Figure: Wait, Unit: "s", AtMost: 15}}},
		{ID: "catch-up-transactions", Kind: TransactionsCatchUp, Load: ledger, Sides: "bo", Lines: []Line{
			{Title: fmt.Sprintf("Catch-up time of a broker that was suspended for %.0f s, with 8 producers of small transactions",
				BrokerAway.Seconds()), Figure: Wait, Unit: "s", AtMost: 15},
			{Title: "Rate that producers of small transactions keep while a broker catches up", Figure: Kept, Unit: "%"}}},
		{ID: "idle", Kind: Idle, Load: Load{Partitions: 6}, Sides: "bo", Lines: []Line{
			{Title: "CPU of an idle node", Figure: IdleCPU, Unit: "% of a core", AtMost: 1.5},
			{Title: "Memory of an idle node", Figure: Resident, Unit: "MiB"}}},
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
