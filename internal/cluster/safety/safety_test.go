package safety

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
)

const partitions = 5000

// listedCatalog has one topic, in the order of its partitions.
type listedCatalog []Partition

func (c listedCatalog) List() []Partition { return c }

func (c listedCatalog) Find(tp fsm.TP) (Partition, bool) {
	if int(tp.Partition) >= len(c) || c[tp.Partition].TP != tp {
		return Partition{}, false
	}
	return c[tp.Partition], true
}

// complete returns a cluster without faults. Node 1 leads, and group 1 has all partitions.
func complete(nodes int32) *Cluster {
	c := &Cluster{Groups: make([]Group, 2), Announced: make(map[int32]*announce.Announcement), Current: true}
	var orders listedCatalog
	for p := range int32(partitions) {
		orders = append(orders, Partition{TP: fsm.TP{Topic: 7, Partition: p}, Topic: "orders"})
	}
	c.Groups[0].Catalog = listedCatalog(nil)
	c.Groups[1] = Group{All: partitions, Catalog: orders}

	for id := int32(1); id <= nodes; id++ {
		c.Nodes = append(c.Nodes, Node{ID: id, Incarnation: "first"})
		a := &announce.Announcement{Node: id, Incarnation: "first", Broker: announce.BrokerReport{Up: true}}
		for g := range uint32(2) {
			a.Groups = append(a.Groups, announce.GroupReport{Group: g, Role: "follower", Leading: id == 1, Table: replicastate.Table{Others: replicastate.Ready}})
		}
		c.Announced[id] = a
	}
	return c
}

type fault func(*Cluster)

func with(nodes int32, faults []fault) Cluster {
	c := complete(nodes)
	for _, f := range faults {
		f(c)
	}
	return *c
}

// copies makes a node copy the partitions from first to below end.
func copies(id, first, end int32) fault {
	return func(c *Cluster) {
		rep := &c.Announced[id].Groups[1]
		states := make(map[fsm.TP]replicastate.State)
		for n := first; n < end; n++ {
			p := apply.PartitionStatus{Topic: "orders", TopicID: 7, Partition: n, State: replicastate.Copying}
			states[p.TP()] = p.State
			rep.Reasons = append(rep.Reasons, p)
		}
		rep.Table = replicastate.TableOf(replicastate.Ready, states)
		rep.Reasons = announce.WorstReasons(rep.Reasons)
	}
}

func down(id int32) fault       { return func(c *Cluster) { delete(c.Announced, id) } }
func brokerDown(id int32) fault { return func(c *Cluster) { c.Announced[id].Broker.Up = false } }
func behind(id int32) fault {
	return func(c *Cluster) { c.Announced[id].Groups[1].Table.Others = replicastate.Behind }
}
func excused(id int32) fault    { return func(c *Cluster) { c.Nodes[id-1].Excused = true } }
func placed(ids ...int32) fault { return func(c *Cluster) { c.Groups[1].Placed = ids } }

func state(id int32, s fsm.NodeState) fault { return func(c *Cluster) { c.Nodes[id-1].State = s } }

func deaf(id int32, to ...int32) fault { return func(c *Cluster) { c.Nodes[id-1].CutOffFrom = to } }

// conflict makes a node report that its keys of the first partition differ from a peer's.
func conflict(id, peer int32, missingLocally bool) fault {
	return func(c *Cluster) {
		c.Announced[id].FeatureLevel = fsm.FeatureLevel
		c.Announced[id].MissingKeys = announce.MissingKeysOf(id, []repair.KeyConflict{{TopicID: 7, Node: peer, MissingLocally: missingLocally}})
	}
}

func witness(id int32) fault {
	return func(c *Cluster) {
		c.Nodes[id-1].Witness = true
		c.Announced[id].Broker = announce.BrokerReport{Witness: true}
	}
}

func TestCount(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes            int32
		faults           []fault
		tolerates, under int
		needed           []int32
	}{
		"one node":             {1, nil, 0, 0, []int32{1}},
		"two nodes":            {2, nil, 0, 0, nil},
		"three nodes":          {3, nil, 1, 0, nil},
		"five nodes":           {5, nil, 2, 0, nil},
		"one is down":          {3, []fault{down(3)}, 0, partitions, []int32{1, 2}},
		"two are down":         {3, []fault{down(2), down(3)}, -1, partitions, []int32{1}},
		"two brokers are down": {3, []fault{brokerDown(2), brokerDown(3)}, 0, partitions, []int32{1}},
		"one copies":           {3, []fault{copies(3, 0, 2)}, 1, 2, nil},
		"two copy":             {3, []fault{copies(2, 0, 2000), copies(3, 1000, 3000)}, 0, 3000, []int32{1}},
		"each lacks another":   {3, []fault{copies(2, 0, 1), copies(3, 1, 2)}, 0, 2, []int32{1}},
		"two are behind":       {3, []fault{behind(2), behind(3)}, 0, partitions, []int32{1}},
		"another data_dir":     {3, []fault{func(c *Cluster) { c.Announced[3].Incarnation = "new" }}, 0, partitions, []int32{1, 2}},
		"one is stopping":      {3, []fault{func(c *Cluster) { c.Announced[3].Stopping = true }}, 0, partitions, []int32{1, 2}},
		"a learner copies":     {4, []fault{state(4, fsm.NodeJoining), copies(4, 0, 9)}, 1, 0, nil},
		"a cut link":           {3, []fault{deaf(2, 3), deaf(3, 2)}, 0, 0, []int32{1}},
		"cut one way":          {3, []fault{deaf(2, 3)}, 0, 0, []int32{1}},
		"a cut among five":     {5, []fault{deaf(4, 5)}, 1, 0, nil},
		"one connects four":    {5, []fault{deaf(2, 3, 4, 5), deaf(3, 4, 5), deaf(4, 5)}, 0, 0, []int32{1}},
		"a witness in between": {4, []fault{witness(4), deaf(1, 2)}, 0, 0, []int32{3}},
		"a witness":            {3, []fault{witness(3)}, 1, 0, nil},
		"it is behind":         {3, []fault{witness(3), behind(3)}, 0, 0, []int32{1, 2}},
		"a witness, one copy":  {3, []fault{witness(3), copies(2, 0, 1)}, 0, 1, []int32{1}},
		"two lack a key":       {3, []fault{conflict(1, 2, false), conflict(3, 1, true)}, 0, 1, []int32{1}},
		"excused":              {3, []fault{witness(3), excused(2)}, 0, partitions, []int32{1}},
		"placed":               {5, []fault{placed(1, 2, 3), behind(4), behind(5)}, 1, 0, nil},
		"placed, two copy":     {5, []fault{placed(1, 2, 3), copies(2, 0, 1), copies(3, 0, 1)}, 0, 1, []int32{1}},
	} {
		r := Count(with(tt.nodes, tt.faults))
		if r.Tolerates != tt.tolerates || r.UnderReplicated != tt.under || !slices.Equal(slices.Sorted(maps.Keys(r.Needed)), tt.needed) {
			t.Errorf("%s: tolerates %d, %d under-replicated, needed %v", name, r.Tolerates, r.UnderReplicated, r.Needed)
		}
	}
}

// Readiness goes by Lacks. Both sides of a conflict may lack something, and then no pod would be left for clients.
func TestConflictOfKeysLeavesANodeReady(t *testing.T) {
	if why := Count(with(3, []fault{conflict(2, 1, true)})).IncompleteReason(2); why != "" {
		t.Errorf("node 2 %s", why)
	}
}

func TestCutBlocksOnlyTheRemovalThatCostsTheMajority(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes   int32
		faults  []fault
		blocked int32
	}{
		"no cut":          {3, []fault{down(3)}, 0},
		"three":           {3, []fault{deaf(1, 2)}, 3},
		"four, one dead":  {4, []fault{deaf(1, 2), down(4)}, 3},
		"four, a witness": {4, []fault{deaf(1, 2), witness(4)}, 0},
		"five, one dead":  {5, []fault{deaf(1, 2), down(5)}, 0},
		"placed":          {5, []fault{deaf(1, 2), placed(1, 2, 4)}, 4},
	} {
		r := Count(with(tt.nodes, tt.faults))
		for id := int32(1); id <= tt.nodes; id++ {
			if r.RemovalBreaksQuorum(id) != (id == tt.blocked) {
				t.Errorf("%s: node %d connects the others: %t", name, id, r.RemovalBreaksQuorum(id))
			}
		}
	}
}

func TestReportNamesPartitions(t *testing.T) {
	r := Count(with(3, []fault{copies(2, 0, 4001), copies(3, 4000, 4002)}))
	if p := r.Partitions[0]; len(r.Partitions) != maxListed || p.Name() != "orders/4000" || !slices.Equal(p.Incomplete, []int32{2, 3}) {
		t.Errorf("%d are listed, the first is %+v", len(r.Partitions), p)
	}
	if r.LastReplica(1, 1) != "orders/4000" || r.LastReplica(1, 2) != "" {
		t.Errorf("the last replicas: %q and %q", r.LastReplica(1, 1), r.LastReplica(1, 2))
	}
	if r.IncompleteReason(1) != "" || r.IncompleteReason(3) != "has no complete replica of 2 partitions: partition orders/4000 is copying" {
		t.Errorf("node 1 %q, node 3 %q", r.IncompleteReason(1), r.IncompleteReason(3))
	}
}

func TestOneCopy(t *testing.T) {
	keptOut := func(c *Cluster) { c.Nodes[1].Rejected = true }
	for name, tt := range map[string]struct {
		nodes  int32
		faults []fault
		want   string
	}{
		"one node":           {1, []fault{copies(1, 0, 1)}, ""},
		"one of three":       {3, []fault{copies(2, 0, 3)}, ""},
		"two of three":       {3, []fault{copies(2, 0, 100), copies(3, 99, 100)}, "node 2 has no complete replica of 100 partitions"},
		"each lacks another": {3, []fault{copies(2, 0, 100), copies(3, 100, 200)}, ""},
		"placed":             {5, []fault{placed(1, 2, 3), copies(2, 0, 1), copies(3, 0, 1)}, "node 3 has no complete"},
		"away":               {3, []fault{witness(3), down(2)}, ""},
		"behind":             {3, []fault{witness(3), behind(2)}, ""},
		"excused":            {3, []fault{witness(3), excused(2)}, "node 2 is excused"},
		"being refilled":     {3, []fault{witness(3), copies(2, 0, 3)}, "no complete replica of 3 partitions"},
		"away, incomplete":   {3, []fault{witness(3), copies(2, 0, 3), down(2)}, "no complete replica of 3 partitions"},
		"lost its disk":      {3, []fault{witness(3), down(2), keptOut}, "kept out"},
		"replaced":           {3, []fault{witness(3), state(2, fsm.NodeAwaited)}, "node 2 is awaited"},
		"a third joins":      {4, []fault{witness(3), state(4, fsm.NodeJoining)}, ""},
	} {
		c := complete(tt.nodes)
		last := maps.Clone(c.Announced)
		for _, f := range tt.faults {
			f(c)
		}

		got := strings.Join(OneCopy(*c, last), "\n")
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestReportFromBeforeAnAdoptionDoesNotCount(t *testing.T) {
	c := complete(3)
	c.Groups[1].Adopted = 1
	c.Groups[1].Catalog.List()[0].Adopted = true
	c.Announced[1].Groups[1].Adopted = 1

	if r := Count(*c); r.Tolerates != 0 || r.LastReplica(1, 1) != "orders/0" {
		t.Errorf("tolerates %d, under-replicated: %v", r.Tolerates, r.Partitions)
	}
}

func TestTopicThatIsBeingDeletedIsNotMissed(t *testing.T) {
	c := complete(3)
	rep := &c.Announced[2].Groups[1]
	rep.Table.Listed = map[replicastate.State]replicastate.Set{replicastate.Closed: {8: {0}}}
	if why := Count(*c).IncompleteReason(2); why != "" {
		t.Errorf("node 2 %s", why)
	}

	c.Current = false
	if Count(*c).IncompleteReason(2) == "" {
		t.Error("an old catalog may only lack the topic, and yet node 2 counts as complete")
	}
}

func TestHealthyClusterIsCountedWithoutItsPartitions(t *testing.T) {
	c := complete(3)
	c.Groups[1].Catalog = nil
	if r := Count(*c); r.Tolerates != 1 || r.Total != partitions {
		t.Errorf("it tolerates %d failures, with %d partitions", r.Tolerates, r.Total)
	}
}
