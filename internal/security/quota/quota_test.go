package quota

import (
	"fmt"
	"testing"
	"time"

	"lockstep/kafkawire"
)

// entity reads "" as absent, and "*" as the default.
func entity(user, id string) kafkawire.Quota {
	kind := func(name string) (kafkawire.NameKind, string) {
		switch name {
		case "":
			return kafkawire.NameAbsent, ""
		case "*":
			return kafkawire.NameDefault, ""
		}
		return kafkawire.NameGiven, name
	}
	q := kafkawire.Quota{Key: producerKey}
	q.UserIs, q.User = kind(user)
	q.ClientIs, q.Client = kind(id)
	return q
}

// The order is that of Kafka's manual, "Quota Configuration".
func TestPrecedence(t *testing.T) {
	order := []kafkawire.Quota{entity("u", "c"), entity("u", "*"), entity("u", ""), entity("*", "c"), entity("*", "*"), entity("*", ""), entity("", "c"), entity("", "*")}
	all := map[kafkawire.Quota]float64{entity("other", ""): 99, entity("", "other"): 99}
	for i, q := range order {
		all[q] = float64(i + 1)
	}
	if rate, _ := NewTable(all).find(Client{ID: "c"}); rate != 7 {
		t.Errorf("an unknown user has quota %v", rate)
	}
	for i, q := range order {
		if rate, _ := NewTable(all).find(Client{User: "u", ID: "c"}); rate != float64(i+1) {
			t.Errorf("quota %v applies, want %d", rate, i+1)
		}
		delete(all, q)
	}
	if rate, _ := NewTable(all).find(Client{User: "u", ID: "c"}); rate != 0 {
		t.Errorf("another's quota %v applies", rate)
	}
}

func TestWhoSharesAQuota(t *testing.T) {
	for _, c := range []struct {
		quota  kafkawire.Quota
		second Client
		shared bool
	}{
		{entity("u", ""), Client{User: "u", ID: "d"}, true},
		{entity("u", "*"), Client{User: "u", ID: "d"}, false},
		{entity("*", ""), Client{User: "v", ID: "c"}, false},
		{entity("", "c"), Client{User: "v", ID: "c"}, true},
		{entity("", "*"), Client{User: "u", ID: "d"}, false},
	} {
		table, m, now := NewTable(map[kafkawire.Quota]float64{c.quota: 100}), NewMeter(), time.Now()
		m.Record(table, Client{User: "u", ID: "c"}, 1000, now)
		if wait := m.Record(table, c.second, 200, now); (wait == 2*time.Second) != c.shared || (wait == 0) == c.shared {
			t.Errorf("%+v: the second waits %s", c, wait)
		}
	}
}

// A client that waits as it is told gets its rate, after a burst of ten seconds.
func TestRate(t *testing.T) {
	table, m, begin := NewTable(map[kafkawire.Quota]float64{entity("", "c"): 10_000}), NewMeter(), time.Now()
	now := begin
	for range 2000 {
		now = now.Add(m.Record(table, Client{ID: "c"}, 1000, now))
	}
	if took := now.Sub(begin).Round(time.Second); took != 190*time.Second {
		t.Errorf("2 MB at 10 kB/s take %s", took)
	}
	if wait := m.Record(table, Client{ID: "c"}, 1<<40, now); wait.Milliseconds() > longest.Milliseconds() || wait < longest-time.Second {
		t.Errorf("the longest wait is %s", wait)
	}
}

func TestClientsThatAreGoneAreForgotten(t *testing.T) {
	table, m, now := NewTable(map[kafkawire.Quota]float64{entity("", "*"): 1000}), NewMeter(), time.Now()
	for i := range 100_000 {
		m.Record(table, Client{ID: fmt.Sprint(i)}, 100, now.Add(time.Duration(i)*time.Millisecond))
	}
	if len(m.debts) > 2000 {
		t.Errorf("%d clients are remembered", len(m.debts))
	}
}
