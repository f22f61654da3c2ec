package decisions

import "fmt"

// Warning returns the lines in which the commands tell the operator of the transactions.
func (p Partial) Warning() []string {
	if p.ID == "" {
		where := "any partition"
		if len(p.Partitions) > 0 {
			where = fmt.Sprintf("%q and other partitions", p.Partitions)
		}
		return []string{"Take care: the broker was catching up, and may have only a part of committed transactions in " + where +
			". Their transactional ids and groups are not known."}
	}

	lines := []string{fmt.Sprintf("Take care: the broker may have only a part of what the transactional id %q has committed. "+
		"Records may be missing in %q.", p.ID, p.Partitions)}
	if len(p.Groups) > 0 {
		lines = append(lines, fmt.Sprintf("  The groups %q continue behind the input of those transactions, and do not write the "+
			"missing records again.", p.Groups))
	}
	return lines
}
