// Package features has the rows of make bench-features: the operations that it times, their goals,
// and the table of results. TestBenchFeatures in package bench starts the clusters and takes the measurements.
package features

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Feature is something that a client or an operator does, with one item or with many.
type Feature struct {
	Name  string
	Title string // # stands for the size
	// APIs are the requests that the feature covers. A row fails if its clients have not sent them to Lockstep.
	APIs []kmsg.Key
	// Many is the size of the row that is measured beside the row of size 1. It is 0 if the request takes no list.
	Many int
	// Goals are further sizes, or sizes with other limits than otherRows. The large mode has ten times these sizes.
	Goals map[int]Goal
	// Largest is the highest size that Lockstep's documented limits allow. It is 0 if no row comes near a limit.
	Largest int
	Kind    Kind
	// Prepare sets up what the operation needs. It is nil for Delivery, which is measured by the code of make bench.
	Prepare func(s *Session, size int) Operation
}

// Kind says how a feature is measured.
type Kind int

const (
	// Request is timed on both clusters.
	Request Kind = iota
	// Beside is a Request of one item. Its size counts other items in the cluster, which should not add to the cost.
	Beside
	// Delivery is the time from a producer to a consumer. Its size is the number of records a second.
	Delivery
	// Command has no counterpart in Kafka.
	Command
	// Backup is a Command that needs nodes with a backup.
	Backup
)

// Operation is what a row times. Each function fails the test if it gets a wrong result.
type Operation struct {
	// Before and After are not timed, and their costs are not counted. Without both, Timed is repeated back to back.
	Before, Timed, After func()
}

// Repeats reports whether Timed may run many times in a row.
func (o Operation) Repeats() bool { return o.Before == nil && o.After == nil }

// Goal has two limits for Lockstep's time, as a ratio to the native cluster's.
type Goal struct{ Must, Goal float64 }

var (
	otherRows     = Goal{Must: 2, Goal: 1}
	geometricMean = Goal{Must: 0.8, Goal: 0.5}
)

// Row is a feature at one size.
type Row struct {
	*Feature
	Size int
	// Reference is set for a row that only shows how the cost grows. It runs on Lockstep alone, and is not in the table.
	Reference bool
}

// ID is what ROWS matches.
func (r Row) ID() string { return fmt.Sprintf("%s-%d", r.Name, r.Size) }

// HasRatio reports whether the native cluster takes part.
func (r Row) HasRatio() bool { return r.Kind < Command && !r.Reference }

func (r Row) goal() Goal { return cmp.Or(r.Goals[r.Size], otherRows) }

// plural finds the noun that a title counts.
var plural = regexp.MustCompile(`(# (?:new |transactional )?\w+)s\b`)

func (r Row) title() string {
	title := r.Title
	if r.Size == 1 {
		title = plural.ReplaceAllString(title, "$1")
	}
	return strings.ReplaceAll(title, "#", fmt.Sprint(r.Size))
}

// all returns the features in the order in which they run. Topics are created and deleted before other
// features fill the cluster. ACLs and quotas are late, because a change makes the nodes bypass their caches for some seconds.
func all() []*Feature {
	return slices.Concat(deliveryFeatures, topicFeatures, configFeatures, clusterFeatures, recordFeatures, offsetFeatures,
		memberFeatures(), shareFeatures, transactionFeatures, accessFeatures, commandFeatures)
}

// Rows returns the rows of a default run. Those of one item come first, while both clusters are nearly empty.
func Rows() []Row {
	var rows []Row
	for _, f := range all() {
		for _, size := range f.sizes() {
			rows = append(rows, Row{Feature: f, Size: size})
		}
	}
	slices.SortStableFunc(rows, func(a, b Row) int { return cmp.Compare(a.stage(), b.stage()) })
	return rows
}

func (f *Feature) sizes() []int {
	var sizes []int
	if f.Kind != Delivery {
		sizes = append(sizes, 1)
	}
	if f.Many > 0 {
		sizes = append(sizes, f.Many)
	}
	for size := range f.Goals {
		sizes = append(sizes, size)
	}
	slices.Sort(sizes)
	return slices.Compact(sizes)
}

func (r Row) stage() int {
	switch {
	case r.Kind == Delivery:
		return 0
	case r.Kind == Backup:
		return 3
	case r.Size == 1:
		return 1
	}
	return 2
}

// LargeRows returns the rows that have goals of their own, at ten times the size. DeleteRecords is last,
// because it needs more partitions than the cluster has for the other rows.
func LargeRows() []Row {
	var rows, last []Row
	for _, r := range Rows() {
		if _, ok := r.Goals[r.Size]; !ok {
			continue
		}

		r.Size = min(10*r.Size, cmp.Or(r.Largest, 10*r.Size))
		if slices.Contains(r.APIs, kmsg.DeleteRecords) {
			last = append(last, r)
		} else {
			rows = append(rows, r)
		}
	}
	return append(rows, last...)
}

// Select returns the rows whose whole id or name matches the pattern. An empty pattern selects all.
func Select(rows []Row, pattern string) ([]Row, error) {
	whole, err := regexp.Compile("^(?:" + cmp.Or(pattern, ".*") + ")$")
	if err != nil {
		return nil, fmt.Errorf("ROWS: %w", err)
	}

	var found []Row
	var ids []string
	for _, r := range rows {
		ids = append(ids, r.ID())
		if whole.MatchString(r.ID()) || whole.MatchString(r.Name) {
			found = append(found, r)
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("ROWS=%q matches no row: use one of %v", pattern, ids)
	}
	return found, nil
}

// WithReferences puts a row of a fifth of the size before each row of many items, unless the feature has
// such a row already. The row of one item cannot show how the cost grows, because fixed costs dominate it.
func WithReferences(rows []Row) []Row {
	var with []Row
	for _, r := range rows {
		hasSmaller := slices.ContainsFunc(with, func(other Row) bool { return other.Feature == r.Feature && other.Size > 1 })
		if r.Kind == Request && r.Size >= 50 && !hasSmaller {
			with = append(with, Row{Feature: r.Feature, Size: r.Size / 5, Reference: true})
		}
		with = append(with, r)
	}
	return with
}

func keys(all ...kmsg.Key) []kmsg.Key { return all }
