package report

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// Variant is another way to run a side. The zero value changes nothing.
type Variant struct {
	Name          string // as TRY has it
	Bin           string
	Settings, Env []string

	RaftOnTmpfs, BrokersOnTmpfs bool
}

// AllOnTmpfs is the only variant of the sides that Lockstep is compared with.
var AllOnTmpfs = Variant{Name: "tmpfs=all", RaftOnTmpfs: true, BrokersOnTmpfs: true}

// ParseVariants reads TRY: a word for each variant, with commas between its changes.
func ParseVariants(text string) (all []Variant, err error) {
	for word := range strings.FieldsSeq(text) {
		v := Variant{Name: word}
		for change := range strings.SplitSeq(word, ",") {
			switch key, value, ok := strings.Cut(change, "="); {
			case change == "tmpfs=raft" || change == AllOnTmpfs.Name:
				v.RaftOnTmpfs, v.BrokersOnTmpfs = true, change == AllOnTmpfs.Name
			case key == "bin" && filepath.IsAbs(value):
				v.Bin = value
			case ok && strings.Contains(key, "."):
				v.Settings = append(v.Settings, change)
			case ok && key != "" && key == strings.ToUpper(key):
				v.Env = append(v.Env, change)
			default:
				return nil, fmt.Errorf("TRY has %q: use tmpfs=raft, tmpfs=all, bin=/absolute/path, a.setting=value or VARIABLE=value", change)
			}
		}
		all = append(all, v)
	}
	return all, nil
}

// Of names a side that runs as the variant.
func (v Variant) Of(side string) string { return strings.TrimSpace(side + " " + v.Name) }

// Fits returns an error if a row would ignore the variant.
func (v Variant) Fits(row Row) error {
	if slices.Contains([]Kind{Throughput, PerfTest, JavaProducer, Latency, SlowFollower, Transactions, Refill}, row.Kind) || row.Kind == Restore && !v.BrokersOnTmpfs {
		return nil
	}
	return fmt.Errorf("the row %s cannot run with TRY=%s: choose rows of producers or copies (refill) with ROWS", row.ID, v.Name)
}

// Variants sets each variant beside the sides as they are. It is empty for a run without any.
func (r *Run) Variants() string {
	figures := []string{P50, P99, ProxyCPU, BrokerCPU, CompilerCPU, MachineCPU, NodeCost}
	lines := [][]string{append([]string{"Row", "Side", "Samples", "Median", "Over Lockstep"}, figures...)}
	varied := false
	for _, row := range Rows(r.Span) {
		first := row.Lines[0]
		for _, key := range slices.Sorted(maps.Keys(r.Samples[row.ID])) {
			side, name, ok := strings.Cut(key, " ")
			varied = varied || ok

			var each []string
			for _, v := range r.values(row.ID, key, first.Figure) {
				each = append(each, Number(v))
			}
			median := r.Median(row.ID, key, first.Figure)
			cells := []string{row.ID, Variant{Name: name}.Of(Names[side]), strings.Join(each, ", "), Number(median) + " " + first.Unit,
				ratio(median / r.Median(row.ID, Lockstep, first.Figure))}
			for _, figure := range figures {
				cells = append(cells, Number(r.Median(row.ID, key, figure)))
			}
			lines = append(lines, cells)
		}
	}

	if !varied {
		return ""
	}
	return "\n" + Markdown(lines)
}
