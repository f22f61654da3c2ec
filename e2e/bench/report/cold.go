package report

import (
	"fmt"
	"slices"
	"strings"
)

// RestingCompilers is the CPU, in cores, below which the JVMs count as warm.
const RestingCompilers = 0.1

// IsCold reports whether JVMs were compiling during the sample.
func (s Sample) IsCold() bool { return s[AllCompilersCPU] >= RestingCompilers }

// IsCold reports whether cold samples decide the median.
func IsCold(samples []Sample) bool {
	warm := slices.DeleteFunc(slices.Clone(samples), Sample.IsCold)
	return len(samples) > 0 && 2*len(warm) <= len(samples)
}

// ColdNotice is a sentence that follows another and names the cold rows. It is empty if there is none.
func ColdNotice(rows []string) string {
	if len(rows) == 0 {
		return ""
	}
	return fmt.Sprintf(" The JVMs were still compiling in these rows, so their figures are uncertain: `%s`.", strings.Join(rows, "`, `"))
}

// coldRows leaves out the rows that restart a broker on purpose.
func (r *Run) coldRows() (ids []string) {
	for _, row := range Rows(r.Span) {
		isCold := func(side string) bool { return IsCold(r.Samples[row.ID][side]) }
		if row.NeedsWarmJVMs() && slices.ContainsFunc(sides, isCold) {
			ids = append(ids, row.ID)
		}
	}
	return ids
}

// NeedsWarmJVMs reports whether the row measures a load on running brokers, and not an event.
func (row Row) NeedsWarmJVMs() bool {
	return slices.Contains([]Kind{Throughput, PerfTest, JavaProducer, Consume, Latency, SlowFollower, Transactions, Accept, QueueDrain}, row.Kind)
}
