package check

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// delivery of offset 0 takes from at to at+3, and its lock lasts for 5.
func delivery(at time.Duration, count int, ack Ack, outcome Kind, changes ...func(*Event)) Event {
	e := Event{Kind: Delivered, Delivery: &Delivery{Count: count, Asked: at, Got: at + 1, Responded: at + 3, Expires: at + 5, Ack: ack, Outcome: outcome}}
	if outcome == OK {
		e.Delivery.Held = at + 2
	}
	for _, change := range changes {
		change(&e)
	}
	return e
}

func TestPlantedFaultsOfQueues(t *testing.T) {
	accepted, lost := delivery(10, 1, Accept, OK), Event{Kind: NoResponse, Delivery: &Delivery{Asked: 1}}
	late := func(e *Event) { e.Delivery.Responded = 90 }
	next := func(e *Event) { e.Offset = 1 }
	newer := Event{Kind: Queued, Offset: 1, Key: "k", Delivery: &Delivery{}}
	for name, tc := range map[string]struct {
		rows []Event
		want string
	}{
		"accepted":                    {[]Event{accepted}, ""},
		"perhaps accepted":            {[]Event{delivery(10, 1, Accept, Info)}, ""},
		"again from a new leader":     {[]Event{delivery(1, 1, Accept, Info), accepted}, ""},
		"after a lost answer":         {[]Event{lost, delivery(10, 2, Reject, OK)}, ""},
		"at the limit":                {[]Event{lost, lost, lost, delivery(10, 4, Release, OK)}, ""},
		"compacted":                   {[]Event{{Kind: Thinned}, newer, delivery(10, 1, Accept, OK, next)}, ""},
		"overwritten, not compacted":  {[]Event{newer, delivery(10, 1, Accept, OK, next)}, "passed-over"},
		"the newest of its key":       {[]Event{{Kind: Thinned}}, "passed-over"},
		"never delivered":             {[]Event{lost, lost, lost, lost, lost}, "passed-over"},
		"only accepted too late":      {[]Event{delivery(10, 1, Accept, Fail, late)}, "passed-over"},
		"a count out of nothing":      {[]Event{delivery(10, 2, Accept, OK)}, "miscounted"},
		"a release that is forgotten": {[]Event{delivery(1, 1, Release, OK), accepted}, "miscounted"},
		"past the limit":              {[]Event{lost, lost, lost, delivery(10, 4, Release, OK), delivery(20, 5, Accept, OK)}, "miscounted"},
		"after its accept":            {[]Event{accepted, delivery(20, 1, 0, "")}, "redelivered"},
		"accepted and rejected":       {[]Event{accepted, delivery(10, 1, Reject, OK)}, "settled-twice"},
		"two holders":                 {[]Event{accepted, delivery(10, 1, Renew, OK)}, "held-twice"},
		"a lock that ends early":      {[]Event{delivery(1, 1, Accept, Fail), accepted}, "held-twice"},
		"other bytes":                 {[]Event{delivery(10, 1, Accept, OK, func(e *Event) { e.Delivery.Sum++ })}, "misdelivered"},
		"an aborted record":           {[]Event{accepted, delivery(10, 1, Accept, OK, next)}, "misdelivered"},
		"a filler":                    {[]Event{delivery(10, 1, Accept, OK, func(e *Event) { e.Broken = true })}, "misdelivered"},
	} {
		c := New(Need{})
		for _, e := range append(tc.rows, Event{Kind: Queued, Key: "k", Delivery: &Delivery{}}, Event{Kind: Drained, Seq: 4, At: 100}) {
			c.Add(e)
		}
		if r := c.Finish(); strings.Join(slices.Sorted(maps.Keys(r.ByKind)), " ") != tc.want {
			t.Errorf("%s: want %q, got %s", name, tc.want, r.String())
		}
	}
}
