package report

import "math"

// oneBrokerLines are what the owner of a single broker wants to know before a migration.
var oneBrokerLines = []struct{ title, row, figure, unit string }{
	{"Median latency at 200 single records a second", "latency200", P50, "ms"},
	{"Median latency at 1,000 single records a second", "latency", P50, "ms"},
	{"p99 latency at 1,000 single records a second", "latency", P99, "ms"},
	{"Throughput of 64 producers with small batches", FirstRow, MiB, "MiB/s"},
	{"Throughput of 8 producers with large batches", largeRow, MiB, "MiB/s"},
	{"Throughput of a consumer", "consume", MiB, "MiB/s"},
	{"CPU of one machine for each MiB/s of small batches", FirstRow, NodeCost, "thousandths of a core"},
	{"CPU of one machine for each MiB/s of large batches", largeRow, NodeCost, "thousandths of a core"},
}

// BesideOneBroker compares Lockstep with one plain broker. It is empty unless both took part in a row.
func (r *Run) BesideOneBroker() string {
	lines := [][]string{{"Measurement", "Unit", Names[Plain], Names[Lockstep], "Ratio"}}
	for _, l := range oneBrokerLines {
		plain, ours := r.Median(l.row, Plain, l.figure), r.Median(l.row, Lockstep, l.figure)
		if !math.IsNaN(plain) && !math.IsNaN(ours) {
			lines = append(lines, []string{l.title, l.unit, Number(plain), Number(ours), ratio(ours / plain)})
		}
	}
	if len(lines) == 1 {
		return ""
	}

	return Markdown(lines)
}
