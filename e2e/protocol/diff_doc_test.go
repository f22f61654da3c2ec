//go:build e2e

package protocol

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

func hasVersion(r harness.VersionRange, v int16) bool { return v >= r.Min && v <= r.Max }

// docLists says whether a difference is in the table, and marks its row.
func docLists(d *harness.ProtocolDoc, x difference, mark bool) bool {
	found := false
	for _, row := range d.Rows {
		if rowMatches(row, x) {
			found = true
			if mark {
				row.Seen[x.version]++
			}
		}
	}
	return found
}

var elementKeys = regexp.MustCompile(`\[[^\]]*\]`)

func rowMatches(r *harness.Intended, x difference) bool {
	field := x.field
	if !strings.Contains(r.Field, "[") {
		field = elementKeys.ReplaceAllString(field, "")
	}
	return strings.EqualFold(r.API, x.api) && hasVersion(r.Versions, x.version) && harness.Like(r.Request, x.request) &&
		harness.Like(r.Field, field) && harness.Like(r.Kafka, x.kafka) && harness.Like(r.Ours, x.ours)
}

// staleRows returns the rows of one API, or of all, and of each row the versions,
// that were never seen.
func staleRows(d *harness.ProtocolDoc, api string) []string {
	var out []string
	for _, row := range d.Rows {
		if api != "" && !strings.EqualFold(api, row.API) {
			continue
		}
		for v := row.Versions.Min; v <= row.Versions.Max; v++ {
			if row.Seen[v] == 0 {
				out = append(out, fmt.Sprintf("line %d: %s %d, %s: %s", row.Line, row.API, v, row.Request, row.Field))
			}
		}
	}
	return out
}

// TestProtocolDiffTable shows that the comparison sees what it is for: a
// difference that is not listed, one that is, and one that is listed and gone.
func TestProtocolDiffTable(t *testing.T) {
	const doc = "| ListOffsets (2) | 1–9 | ours | |\n" + harness.DifferencesHeading +
		"\n| API | Versions | Request | Field | Kafka | Lockstep | Why |\n|---|---|---|---|---|---|---|\n" +
		"| ListOffsets | 4–5 | the * | `Topics.Partitions.LeaderEpoch`, `Topics[a].Name` | 0 | -1 | no epochs |\n"
	d, err := harness.ParseProtocolDoc(doc)
	if err != nil {
		t.Fatal(err)
	}
	if d.APIs[2] != (harness.VersionRange{Min: 1, Max: 9}) || len(d.Rows) != 2 {
		t.Fatalf("read %v and %d rows", d.APIs, len(d.Rows))
	}
	answer := func(epoch int32) *kmsg.ListOffsetsResponse {
		r := kmsg.NewPtrListOffsetsResponse()
		p := kmsg.NewListOffsetsResponseTopicPartition()
		p.LeaderEpoch = epoch
		tp := kmsg.NewListOffsetsResponseTopic()
		tp.Topic, tp.Partitions = "a", append(tp.Partitions, p)
		r.Topics = append(r.Topics, tp)
		return r
	}
	diffs := differences("ListOffsets", 4, "the end", harness.Normal{}, harness.Normal{}, diffOutcome{state: "answered", resp: answer(0)}, diffOutcome{state: "answered", resp: answer(-1)})
	if len(diffs) != 1 || !docLists(d, diffs[0], true) {
		t.Errorf("a listed difference: %v", diffs)
	}
	for _, x := range []difference{
		{"ListOffsets", 6, "the end", "Topics[a].Partitions[0].LeaderEpoch", "0", "-1"},
		{"ListOffsets", 4, "an end", "Topics[a].Partitions[0].LeaderEpoch", "0", "-1"},
		{"ListOffsets", 4, "the end", "Topics[a].Partitions[0].LeaderEpoch", "0", "1"},
		{"ListOffsets", 4, "the end", "Topics[b].Name", "0", "-1"},
		{"Fetch", 4, "the end", "Topics[a].Partitions[0].LeaderEpoch", "0", "-1"},
	} {
		if docLists(d, x, true) {
			t.Errorf("not listed, and taken for it: %v", x)
		}
	}
	if stale := staleRows(d, ""); len(stale) != 3 {
		t.Errorf("one field of four was seen in its version, but these are called stale: %v", stale)
	}
	if diffs := differences("ListOffsets", 4, "x", harness.Normal{}, harness.Normal{}, diffOutcome{state: "answered", resp: answer(0)}, diffOutcome{state: "closed"}); len(diffs) != 1 {
		t.Errorf("a closed connection in place of an answer: %v", diffs)
	}
}

// readDoc joins the versions that the manual offers with the differences that this folder lists.
func readDoc(t *testing.T) *harness.ProtocolDoc {
	t.Helper()
	doc := harness.ReadProtocolDoc(t, "protocol/differences.md")
	doc.APIs = harness.ReadProtocolDoc(t, "../docs/reference/apis.md").APIs
	if len(doc.APIs) == 0 || len(doc.Rows) == 0 || len(doc.Rights) == 0 {
		t.Fatalf("%d APIs, %d differences and %d of rights were read", len(doc.APIs), len(doc.Rows), len(doc.Rights))
	}
	return doc
}
