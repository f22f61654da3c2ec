package admin

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	g "maragu.dev/gomponents"

	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/words"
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

// unknown stands for a value that no node could tell.
const unknown = "–"

// known formats a value that may be unknown.
func known[V any](value *V, format func(V) string) g.Node {
	if value == nil {
		return span("soft", unknown)
	}
	return g.Text(format(*value))
}

func rate(perSecond float64) string {
	if perSecond > 0 && perSecond < 10 {
		return fmt.Sprintf("%.1f", perSecond)
	}
	return count(int64(math.Round(perSecond)))
}

// namedIDs lists the first ids of nodes or Raft groups. Without the noun, a single id would read as a count.
func namedIDs[N int32 | uint32](noun string, ids []N) string {
	if len(ids) == 0 {
		return "none"
	}
	if len(ids) > 1 {
		noun += "s"
	}

	return noun + " " + words.List(words.Each(ids), 7)
}

// shownName makes a name that a client chose readable. It is quoted only if it could otherwise be mistaken for another name.
func shownName(name string) string {
	if short := fmt.Sprintf("%.255s", name); short != name {
		name = short + "…"
	}

	if name == "" || name[0] == '"' || strings.TrimSpace(name) != name || hasHiddenCharacters(name) {
		return strconv.QuoteToGraphic(name)
	}
	return name
}

// Persian, Indic scripts and emoji are spelled with zero-width joiners and non-joiners. Between ASCII characters they show nothing.
const joiners = "\u200c\u200d"

var strayJoiner = regexp.MustCompile(`(^|[[:ascii:]])[` + joiners + `]+([[:ascii:]]|$)`)

// hasHiddenCharacters reports whether a browser would hide, replace or reorder a part of a name.
func hasHiddenCharacters(name string) bool {
	hidden := func(r rune) bool { return !strconv.IsGraphic(r) && !strings.ContainsRune(joiners, r) }
	return !utf8.ValidString(name) || strings.ContainsFunc(name, hidden) || strayJoiner.MatchString(name)
}

// count formats a number with narrow spaces between groups of three digits.
func count[N int | int64 | uint64](n N) string {
	s := strconv.FormatInt(int64(n), 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "\u202f" + s[i:]
	}
	return s
}

// fineSpan is progress.Span for what often takes less than a second: an election, or a replica's lag.
func fineSpan(d time.Duration) string {
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return progress.Span(d)
}

// ago formats how long ago something happened. Nodes' clocks differ a little, so a time
// in the future counts as now.
func ago(d time.Duration) string {
	if d < time.Second {
		return "just now"
	}
	return progress.Span(d) + " ago"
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
