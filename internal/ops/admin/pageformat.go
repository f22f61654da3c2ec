package admin

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"lockstep/internal/cluster/status"
)

// partitionName returns TOPIC/PARTITION.
func partitionName(topic string, partition int32) string {
	return topic + "/" + strconv.Itoa(int(partition))
}

func plural(n int, word string) string {
	if n == 1 {
		return "1 " + word
	}
	return count(n) + " " + word + "s"
}

// count formats a number with narrow spaces between groups of three digits.
func count[N int | int64 | uint64](n N) string {
	s := strconv.FormatInt(int64(n), 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "\u202f" + s[i:]
	}
	return s
}

// shortSpan formats a duration with about two significant digits.
func shortSpan(d time.Duration) string {
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < time.Hour:
		return fmt.Sprintf("%d min", int(d.Minutes()))
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", int(d.Hours()))
	}
	return fmt.Sprintf("%d days", int(d.Hours()/24))
}

// ago formats how long ago something happened. Nodes' clocks differ a little, so a time
// in the future counts as now.
func ago(d time.Duration) string {
	switch {
	case d < time.Second:
		return "just now"
	case d < time.Minute:
		return fmt.Sprintf("%d s ago", int(d.Seconds()))
	}
	return shortSpan(d) + " ago"
}

// KafkaAddresses returns a node's advertised addresses, sorted. If there are several, each
// has its listener's name.
func KafkaAddresses(n *status.Node) (out []string) {
	for name, addr := range n.Kafka {
		if len(n.Kafka) > 1 {
			addr = name + "://" + addr
		}
		out = append(out, addr)
	}
	slices.Sort(out)
	return out
}
