package features

import (
	"context"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/bench/report"
)

// withoutRow has the reason for each served API that the benchmark does not time.
var withoutRow = map[kmsg.Key]string{}

// TestProtocolDifferences keeps the manual's list equal to what a node advertises.
func TestEveryServedAPIHasARow(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/apis.md")
	if err != nil {
		t.Fatal(err)
	}
	served := regexp.MustCompile(`(?m)^\| (\w+) \((\d+)\) \|`).FindAllStringSubmatch(string(page), -1)
	if len(served) < 60 {
		t.Fatalf("found only %d APIs in the manual: have its tables changed?", len(served))
	}

	for _, api := range served {
		number, _ := strconv.Atoi(api[2])
		key := kmsg.Key(number)
		timed := slices.ContainsFunc(Rows(), func(r Row) bool { return r.HasRatio() && slices.Contains(r.APIs, key) })
		if excused := withoutRow[key] != ""; timed == excused {
			t.Errorf("%s needs either a feature in this package or a reason in withoutRow", api[1])
		}
	}
}

func ids(rows []Row) string { return strings.Join(each(rows, Row.ID), " ") }

func rowOf(t *testing.T, id string) Row {
	t.Helper()
	rows, err := Select(WithReferences(Rows()), id)
	if err != nil || len(rows) != 1 {
		t.Fatalf("%s matches %q: %v", id, ids(rows), err)
	}
	return rows[0]
}

func TestRowsHaveDistinctIDs(t *testing.T) {
	for _, r := range WithReferences(Rows()) {
		rowOf(t, r.ID())
	}
}

func TestLargeRowsHaveTenTimesTheSizeWithinTheLimits(t *testing.T) {
	const want = "delivery-2000 delivery-10000 alter-configs-10 create-and-write-2000 auto-create-1000 delete-topics-2000 " +
		"alter-configs-2000 delete-acls-1000 delete-acls-5000 acl-beside-19900 delete-records-10000"
	if got := ids(LargeRows()); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSelectMatchesWholeIDsAndNames(t *testing.T) {
	for pattern, want := range map[string]string{
		"delete-acls":             "delete-acls-1 delete-acls-100 delete-acls-500",
		"delete-acls-1|fetch-1.+": "delete-acls-1 fetch-1000",
		"acls":                    "",
		"(":                       "",
	} {
		rows, err := Select(Rows(), pattern)
		if ids(rows) != want || (err != nil) != (want == "") {
			t.Errorf("%s selects %q with the error %v, want %q", pattern, ids(rows), err, want)
		}
	}
}

func result(t *testing.T, id string, lockstep, native float64) Result {
	t.Helper()
	r := Result{Row: rowOf(t, id), Lockstep: []report.Sample{{Time: lockstep}}}
	if r.HasRatio() {
		r.Native = []report.Sample{{Time: native}}
	}
	return r
}

func TestMeanHasOnlyRowsWithARatio(t *testing.T) {
	failed := result(t, "delete-acls-500", 1, 1000)
	failed.Failed = true
	run := Run{Results: []Result{
		result(t, "delete-topics-200", 3, 1), result(t, "metadata-1", 3, 1), result(t, "commit-1", 1, 72),
		result(t, "status-1", 100, 0), result(t, "metadata-40", 100, 0), failed,
	}}

	page := run.Page()
	for _, want := range []string{"mean of 3 ratios is **0.50**", "above their must: `metadata-1` (3.00).", "not in the mean: `delete-acls-500`.",
		"| 3.00 | ≤ 4 | ≤ 1 | must met |", "| Metadata of 1 topic |"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}

func TestGrowthIsFlaggedOnlyIfItExceedsTheInput(t *testing.T) {
	for _, c := range []struct {
		small, large string
		before, now  float64
		flagged      bool
	}{
		{"delete-acls-100", "delete-acls-500", 100, 600, false},
		{"delete-acls-100", "delete-acls-500", 100, 2500, true},
		{"metadata-40", "metadata-200", 0.1, 5, false},
		{"acl-beside-1", "acl-beside-5000", 30, 40, false},
		{"acl-beside-1", "acl-beside-5000", 30, 100, true},
	} {
		run := Run{Results: []Result{result(t, c.small, c.before, 1), result(t, c.large, c.now, 1)}}
		if got := run.growth(); strings.Contains(got, c.large) != c.flagged {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

type fixedResponse struct{ kmsg.Response }

func (f fixedResponse) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	return f.Response, nil
}

func TestAnErrorOrAMissingItemIsNoResult(t *testing.T) {
	resp := &kmsg.ElectLeadersResponse{Topics: []kmsg.ElectLeadersResponseTopic{
		{Partitions: []kmsg.ElectLeadersResponseTopicPartition{{}}},
		{Partitions: []kmsg.ElectLeadersResponseTopicPartition{{}, {ErrorCode: kerr.ElectionNotNeeded.Code}}},
	}}
	if _, err := send(fixedResponse{resp}, &kmsg.ElectLeadersRequest{}); err == nil {
		t.Error("the error of the last partition is not reported")
	}
	if _, err := send(fixedResponse{resp}, &kmsg.ElectLeadersRequest{}, kerr.ElectionNotNeeded.Code); err != nil {
		t.Errorf("an allowed error is reported: %v", err)
	}

	if err := wantItems(resp, "Partitions", 3); err != nil {
		t.Error(err)
	}
	if wantItems(resp, "Partitions", 4) == nil || wantAtLeast(resp, "Partitions", 4) == nil {
		t.Error("a missing partition is not reported")
	}
}
