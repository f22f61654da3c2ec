package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/node"
	"lockstep/internal/ops/display"
	"lockstep/internal/replica/offsetgap"
)

// longestUnaskedGaps is the time to write the gaps from which a recovery needs the operator's word on what was lost. A recovery
// cannot be undone, and each partition's first new record waits until its gap is written.
const longestUnaskedGaps = time.Hour

// gapFlags say how long the gaps of a recovery are.
type gapFlags struct {
	skipOffsets int64
	lostAt      string
}

func (f *gapFlags) register(cmd *cobra.Command) {
	cmd.Flags().Int64Var(&f.skipOffsets, "skip-offsets", 0,
		"leave at least this many offsets unused in each partition, instead of the estimate; with too few, consumers skip new records")
	cmd.Flags().StringVar(&f.lostAt, "lost-at", "",
		"a time after which the lost nodes certainly took no records, such as 2026-12-27T09:30:00Z or 90m; it shortens the gaps; default: now")
}

func (f *gapFlags) options(cmd *cobra.Command) (o node.RecoverOptions, err error) {
	if o.LostAt, err = parseMoment(f.lostAt, time.Now()); err != nil {
		return o, fmt.Errorf("--lost-at %w", err)
	}
	if f.skipOffsets < 0 || f.skipOffsets > offsetgap.Max {
		return o, fmt.Errorf("--skip-offsets must be between 0 and %d", offsetgap.Max)
	}

	switch {
	case cmd.Flags().Changed("skip-offsets"):
		o.SkipOffsets = &f.skipOffsets
	case o.LostAt.IsZero():
		o.Confirm = refuseLongGaps
	}
	return o, nil
}

func refuseLongGaps(plan offsetgap.Plan) error {
	write := time.Duration(plan.WriteSeconds) * time.Second
	if write <= longestUnaskedGaps {
		return nil
	}
	lost := time.Duration(plan.LostSeconds) * time.Second
	return fmt.Errorf("nothing was changed: the gaps for %s of lost records would take about %s to write; "+
		"pass --lost-at with the time at which the other nodes stopped, or --lost-at 0s if they may have run until now", lost, write)
}

func printGaps(w io.Writer, plan offsetgap.Plan) error {
	if len(plan.Topics) == 0 {
		return nil
	}
	t := display.NewTable(w, "TOPIC\tPARTITIONS\tSHORTEST GAP\tLONGEST GAP")
	firstNew := make(map[string][]int64)
	for _, topic := range plan.Topics {
		firstNew[topic.Name] = topic.FirstNewOffsets
		fmt.Fprintf(t, "%s\t%d\t%d\t%d\n", topic.Name, len(topic.Gaps), slices.Min(topic.Gaps), slices.Max(topic.Gaps))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if err := display.FirstNewOffsets(w, firstNew); err != nil {
		return err
	}

	lost := time.Duration(plan.LostSeconds) * time.Second
	write := time.Duration(plan.WriteSeconds) * time.Second
	fmt.Fprintf(w, "The records of up to %s may be lost. Each gap is written with the partition's first new record; "+
		"the broker needs about %s for all of them.\n", lost, write)
	return nil
}
