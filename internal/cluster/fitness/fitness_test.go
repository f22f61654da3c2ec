package fitness

import (
	"testing"
	"time"
)

const year = 365 * 24 * time.Hour

var start = time.Unix(1_800_000_000, 0)

func TestJudge(t *testing.T) {
	for _, c := range []struct {
		node  *Node
		level Level
		why   string
	}{
		{nil, Unfit, "is unreachable"},
		{&Node{BrokerUp: true, Stopping: true}, Unfit, "is stopping"},
		{&Node{BrokerUp: true, Problem: "was replaced"}, Unfit, "was replaced"},
		{&Node{Witness: true}, Votes, "is a witness: it has no broker, and serves no client"},
		{&Node{}, Votes, "has no broker"},
		{&Node{BrokerUp: true, ClockOff: year}, Serves, "has a clock that is 365 days ahead"},
		{&Node{BrokerUp: true, ClockOff: -time.Hour, Incomplete: 1}, Serves, "has a clock that is 1h0m0s behind"},
		{&Node{BrokerUp: true, MissingAuthorizer: true, ClockOff: year}, HasBroker, "has a broker without the cluster's authorizer"},
		{&Node{BrokerUp: true, Incomplete: 2, IncompleteGroup: 1}, Leads, "has no healthy replica of 2 partitions of Raft group 1"},
		{&Node{BrokerUp: true, RecentlyLate: true}, Healthy, ""},
	} {
		if level, why := Judge(c.node); level != c.level || why != c.why || c.node.Is(Healthy) != (why == "") {
			t.Errorf("%+v: level %d, %q; want %d, %q", c.node, level, why, c.level, c.why)
		}
	}
}

// The leader has applied 1000 entries, and had 990 a moment ago. The mark and the index are 950.
func TestHowCloseABrokerMustBe(t *testing.T) {
	l := Leader{Replica{Applied: 1000}, 990, 0}
	for name, c := range map[string]struct {
		spoil func(*Replica)
		want  string // CaughtUp, Current (u), CheckRestartLag, MayVote, Has, HasDurably
	}{
		"it has everything":        {func(*Replica) {}, "cusvhd"},
		"just within the entries":  {func(r *Replica) { r.Broker = 1000 - FarBehind }, "cus---"},
		"one entry further":        {func(r *Replica) { r.Broker = 999 - FarBehind }, "------"},
		"at the mark":              {func(r *Replica) { r.Broker = 950 }, "cusvhd"},
		"its log is a little late": {func(r *Replica) { r.Applied, r.Broker = 989, 989 }, "c-svhd"},
		"its log is far behind":    {func(r *Replica) { r.Applied, r.Broker = 900, 900 }, "------"},
		"late a moment ago":        {func(r *Replica) { r.RecentLag = Late }, "c-svhd"},
		"seconds behind":           {func(r *Replica) { r.Lag, r.RecentLag = 4*time.Second, 4*time.Second }, "c--vhd"},
		"slow":                     {func(r *Replica) { r.Slow = true }, "c-svhd"},
		"resting":                  {func(r *Replica) { r.BackingOff = true }, "c-svhd"},
		"a partition attaches":     {func(r *Replica) { r.Offline = 1 }, "cus---"},
		"one is quarantined":       {func(r *Replica) { r.Offline, r.Incomplete = 1, 1 }, "c-s---"},
		"not on disk":              {func(r *Replica) { r.Checkpoint = 1 }, "cusvh-"},
		"no follower":              {func(r *Replica) { r.Role = "candidate" }, "--s-hd"},
	} {
		r := Replica{Role: "follower", Applied: 1000, Broker: 1000}
		c.spoil(&r)
		got := []byte("cusvhd")
		for i, yes := range []bool{r.CaughtUp(1000), r.Current(l), r.CheckRestartLag(r.Applied, 1000) == nil, r.MayVote(950, 1000), r.Has(950), r.HasDurably(950)} {
			if !yes {
				got[i] = '-'
			}
		}
		if string(got) != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestProgress(t *testing.T) {
	var p Progress
	for i, step := range []struct {
		broker, applied uint64
		serves          bool
	}{{5, 10, false}, {10, 20, true}, {15, 30, false}, {30, 30, true}, {30, 40, true}, {35, 50, false}} {
		now := start.Add(time.Duration(i) * time.Second)
		if p = p.Next(step.broker, step.applied, now); p.Serves(now) != step.serves {
			t.Errorf("second %d: %+v", i, step)
		}
	}
}

// Node 2 would win for each reason, with the fullest broker, the least lag and the most contacts.
func TestSuccessor(t *testing.T) {
	reasons := []TransferReason{WitnessStepDown, Leave, Move, MoreCompleteReplicas, RightClock, Faster, BetterConnected, Preferred, Drain}
	l := Leader{Replica{Applied: 1000, Incomplete: 1, Slow: true, Lag: 2 * time.Second}, 990, 0}
	for name, c := range map[string]struct {
		spoil       func(*Candidate)
		want, alone string // by reason: who leads, with node 3 and without it
	}{
		"nothing":             {func(*Candidate) {}, "222222222", "222222222"},
		"unreachable":         {func(c *Candidate) { c.Node = nil }, "333333333", "000000000"},
		"stopping":            {func(c *Candidate) { c.Stopping = true }, "333333333", "000000000"},
		"no broker":           {func(c *Candidate) { c.BrokerUp = false }, "333333333", "200000000"},
		"its clock is off":    {func(c *Candidate) { c.ClockOff = -year }, "333333333", "222200000"},
		"leaving":             {func(c *Candidate) { c.Leaving = true }, "333333333", "222222222"},
		"drained":             {func(c *Candidate) { c.Drained = true }, "333333333", "222220000"},
		"a candidate":         {func(c *Candidate) { c.Replica.Role = "candidate" }, "233333333", "200000000"},
		"the former leader":   {func(c *Candidate) { c.Replica.Role = "leader" }, "333333333", "000000000"},
		"far behind":          {func(c *Candidate) { c.Replica.Applied, c.Replica.Broker = 9, 9 }, "333333333", "220000000"},
		"as incomplete":       {func(c *Candidate) { c.Replica.Incomplete = 1 }, "333332333", "222022002"},
		"more incomplete":     {func(c *Candidate) { c.Replica.Incomplete = 2 }, "333333333", "222000000"},
		"only just up":        {func(c *Candidate) { c.UpSince = start }, "222323222", "222020222"},
		"unsteady":            {func(c *Candidate) { c.RecentlyLate = true }, "222223222", "222220222"},
		"resting":             {func(c *Candidate) { c.Replica.BackingOff = true }, "333333333", "222220002"},
		"a slow disk":         {func(c *Candidate) { c.Commit = SlowCommit }, "333333333", "222222002"},
		"slower than the lag": {func(c *Candidate) { c.Commit = 3 * time.Second }, "333333333", "222220002"},
		"a little slower":     {func(c *Candidate) { c.Commit = QuickCommit - 1 }, "222223222", "222222222"},
		"late":                {func(c *Candidate) { c.Replica.RecentLag = Late }, "222223332", "222220002"},
		"contacts, only just": {func(c *Candidate) { c.MoreContactsSince = start }, "222222322", "222222022"},
		"fewer contacts":      {func(c *Candidate) { c.Contacts = 3 }, "222222322", "222222222"},
	} {
		long := start.Add(-time.Hour)
		two := Candidate{2, &Node{BrokerUp: true}, Replica{Role: "follower", Applied: 1000, Broker: 1000}, false, false, long, 5, long, 0}
		three := Candidate{3, &Node{BrokerUp: true}, Replica{Role: "follower", Applied: 1000, Broker: 999, RecentLag: time.Millisecond}, false, false, long, 4, long, 0}
		c.spoil(&two)
		var got, alone []byte
		for _, m := range reasons {
			got = append(got, '0'+byte(Successor(m, l, []Candidate{three, two}, start)))
			alone = append(alone, '0'+byte(Successor(m, l, []Candidate{two}, start)))
		}
		if string(got) != c.want || string(alone) != c.alone {
			t.Errorf("%s: %s and %s, want %s and %s", name, got, alone, c.want, c.alone)
		}
	}
}
