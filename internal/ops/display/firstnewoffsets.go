package display

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// FirstNewOffsets lists where each partition continues after its gap, so that a job which cannot pass a gap can start there.
func FirstNewOffsets(w io.Writer, byTopic map[string][]int64) error {
	if len(byTopic) == 0 {
		return nil
	}

	fmt.Fprintln(w)
	t := NewTable(w, "TOPIC\tFIRST NEW OFFSETS (PARTITION:OFFSET)")
	for _, name := range slices.Sorted(maps.Keys(byTopic)) {
		var pairs []string
		for partition, offset := range byTopic[name] {
			pairs = append(pairs, fmt.Sprintf("%d:%d", partition, offset))
		}
		fmt.Fprintf(t, "%s\t%s\n", name, strings.Join(pairs, " "))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintln(w)
	return err
}
