package adopt

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/adopt/decisions"
	"lockstep/internal/broker"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/quorum"
	"lockstep/proxy/topicsettings"
	"lockstep/transport/peercall"
)

// AdoptRequest is the admin request to adopt a foreign topic: to import a topic that brokers held before Lockstep.
type AdoptRequest struct {
	Topic string
	// From is the node whose broker has the right copy. 0: all copies are equal, or there is only one.
	From int32
	// Discard are the nodes whose differing copies are deleted. Other differing copies are kept aside: untouched, and not
	// replicas.
	Discard []int32
	// AbortOpen aborts the transactions that are open in the copies that are adopted.
	AbortOpen bool
	// SkipOffsets, if set, is how many offsets each partition leaves unused, in place of the estimate; see reserveOffsets.
	SkipOffsets *int64

	automatic bool                   // no operator has named the topic
	prescan   *foreigntopics.Prescan // set in a takeover
}

// AdoptResult is the outcome of an AdoptRequest.
type AdoptResult struct {
	Topic      string   `json:"topic"`
	TopicID    uint64   `json:"topic_id"`
	Partitions int      `json:"partitions"`
	Offsets    int64    `json:"offsets"`           // between log starts and log ends
	Sources    []int32  `json:"holders"`           // nodes whose copy is used as it is
	Copying    []int32  `json:"copying,omitempty"` // nodes whose broker gets a copy
	Discarded  []int32  `json:"discarded,omitempty"`
	Aside      []int32  `json:"kept_aside,omitempty"`       // nodes whose broker keeps its own topic, and gets no copy
	Groups     int      `json:"groups"`                     // consumer groups whose committed offsets were adopted
	Dropped    []string `json:"dropped_settings,omitempty"` // settings that the cluster cannot keep
	AbortedOn  []int32  `json:"aborted_on,omitempty"`       // nodes on whose broker open transactions were aborted
	// Aborted describes the first such transaction on each of those brokers.
	Aborted []string `json:"aborted,omitempty"`
	// Partial are the transactions that an earlier cluster has committed, and of which the adopted copy may have only a part.
	Partial []PartialTransaction `json:"partial_transactions,omitempty"`

	// FirstNewOffsets are the offsets of the partitions' next records, and Gap is the sum of the unused offsets before them.
	FirstNewOffsets []int64 `json:"first_new_offsets"`
	Gap             int64   `json:"gap,omitempty"`

	ShareDoubts []broker.ShareDoubt `json:"share_doubts,omitempty"`
	// Ignored has a line for each config of the source broker, its groups and the topic that the cluster will not obey.
	Ignored []string `json:"ignored,omitempty"`
}

// Adopt enters a foreign topic in the catalog. It reads the topic completely on every broker whose copy may be equal. It
// returns when the topic's Raft groups have it; copying goes on afterwards. After an error the request can be repeated.
// Any goroutine.
func (a *Adopter) Adopt(ctx context.Context, o AdoptRequest) (*AdoptResult, error) {
	if a.brokers == nil {
		return nil, ErrNothingForeign
	}
	timeout := foreignTimeout
	if o.prescan != nil {
		timeout = lookupTimeout
	}
	ask, cancel := context.WithTimeout(ctx, timeout)
	byNode, silent := a.brokers.byNode(ask, o.Topic)
	cancel()
	if why := restoreOf(byNode); why != "" {
		return nil, fmt.Errorf("%w: %s", ErrNotAdoptable, why)
	}
	p := &adoptPlan{request: o, copies: worthAdopting(byNode), silent: silent, served: a.served()}
	a.collectDecisions(ctx, p)
	if err := p.choose(); err != nil {
		return nil, err
	}
	topic, err := a.readCopies(ctx, p)
	if err != nil {
		return nil, err
	}
	if err := a.refuseDeleted(ctx, o); err != nil {
		return nil, err
	}
	if err := p.decide(a.node.WithBroker(a.node.Catalog().Voters())); err != nil {
		return nil, err
	}
	if err := p.refuseUndecided(); err != nil {
		return nil, err
	}
	partial := a.findPartial(ctx, p)
	config, dropped := topicsettings.Adoptable(p.scan.ConfigToAdopt())
	if o.AbortOpen && len(p.withOpen()) > 0 {
		if err := a.abortOpen(ctx, p, topic); err != nil {
			return nil, err
		}
	}
	if err := p.refuseOpen(); err != nil {
		return nil, err
	}
	p.result.TopicID = topic
	p.result.Dropped = dropped
	p.result.Partial = partial
	return a.enter(ctx, p, config)
}

// enter commits the plan to the catalog.
func (a *Adopter) enter(ctx context.Context, p *adoptPlan, config map[string]string) (*AdoptResult, error) {
	p.settleGaps()
	r := &p.result
	command := fsm.AdoptTopic{Topic: r.TopicID, Name: r.Topic, Groups: a.cfg.Groups, Config: config, Adopted: p.adopted(), Offsets: p.scan.Offsets}
	command.Factor = 1 // as on its single broker, so that tools which declare topics find no change

	if p.isOfEarlierCluster() {
		command.EpochOffset = p.scan.EpochOffset
		command.Factor = p.scan.Factor
	}
	command.KnownAs = &p.scan.KnownAs
	command.LastProducer = p.scan.LastProducer
	a.addGroupConfigs(&command, p.scan.GroupConfigs)
	if err := a.submitAdoption(ctx, command); err != nil {
		return nil, err
	}
	a.log.Info("adopted a topic that brokers held", "topic", r.Topic, "topic-id", r.TopicID, "from", p.source,
		"holders", r.Sources, "kept-aside", r.Aside, "discarded", r.Discarded)
	if r.Gap > 0 {
		a.log.Info("an adopted topic continues after a gap in its offsets", "topic", r.Topic, "first-new-offsets", r.FirstNewOffsets)
	}
	if len(r.Dropped) > 0 {
		a.log.Warn("an adopted topic has settings that the cluster cannot keep", "topic", r.Topic, "settings", r.Dropped)
	}
	a.reportIgnored(p)
	for _, d := range r.ShareDoubts {
		a.log.Warn("the broker does not report the exact position of a share group", "topic", r.Topic, "detail", strings.Join(d.Lines(), "; "))
	}
	err := a.requests.AwaitPartitions(ctx, r.TopicID, r.Topic, r.Partitions)
	// Producer state can be too large for the catalog. No client is accepted yet, so it can follow in separate entries.
	if err == nil && a.brokers.tookOver && !p.served {
		err = a.adoptProducers(ctx, r.Topic, p.scan)
	}
	return r, err
}

// worthAdopting returns the copies with records, by node. If there is none, it returns the empty ones:
// partitions and settings are data, too.
func worthAdopting(byNode map[int32][]foreigntopics.ForeignTopic) map[int32]foreigntopics.ForeignTopic {
	written := make(map[int32]foreigntopics.ForeignTopic)
	empty := make(map[int32]foreigntopics.ForeignTopic)
	for id, ts := range byNode {
		if len(ts) > 0 && ts[0].Empty() {
			empty[id] = ts[0]
		} else if len(ts) > 0 {
			written[id] = ts[0]
		}
	}
	if len(written) == 0 {
		return empty
	}
	return written
}

// adoptPlan is the state of one Adopt call. It belongs to that call's goroutine.
type adoptPlan struct {
	request AdoptRequest
	copies  map[int32]foreigntopics.ForeignTopic // by node; see worthAdopting
	silent  map[int32]string
	served  bool // clients are already accepted

	excerpts       decisions.Excerpts
	withoutExcerpt map[int32]string // by member, why its broker's decisions are unknown

	source  int32
	scan    *foreigntopics.Content           // of the source
	same    map[int32]*foreigntopics.Content // by node, only copies with the source's records; the source is one of them
	discard []string
	result  AdoptResult
}

// choose picks the source broker.
func (p *adoptPlan) choose() error {
	nodes := slices.Sorted(maps.Keys(p.copies))
	switch {
	case len(nodes) == 0:
		return fmt.Errorf("adopt topic %s: %w%s", p.request.Topic, ErrNothingForeign, p.silence())
	case p.request.From == 0:
		p.source = nodes[0]
		if len(p.request.Discard) == 0 { // otherwise the operator expects the first copy to stay
			p.source = p.excerpts.Newest(nodes)
		}
		if first := p.copies[p.source]; !first.Empty() {
			break
		}
		if len(p.silent) > 0 {
			return fmt.Errorf("%w: it is empty where it was found, and another broker may have its records%s; start that one, or choose an empty copy with --from NODE",
				ErrNotAdoptable, p.silence())
		}
		p.source = withMostPartitions(p.copies)
	default:
		if _, ok := p.copies[p.request.From]; !ok {
			return fmt.Errorf("adopt topic %s from node %d: %w there%s", p.request.Topic, p.request.From, ErrNothingForeign, p.silence())
		}
		p.source = p.request.From
	}
	if slices.Contains(p.request.Discard, p.source) {
		return fmt.Errorf("adopt topic %s: node %d cannot be both the source and discarded", p.request.Topic, p.source)
	}
	return nil
}

// withMostPartitions chooses among empty copies. A consumer may have auto-created the others, with the defaults.
func withMostPartitions(copies map[int32]foreigntopics.ForeignTopic) int32 {
	return slices.MaxFunc(slices.Sorted(maps.Keys(copies)), func(a, b int32) int { return len(copies[a].Partitions) - len(copies[b].Partitions) })
}

func (p *adoptPlan) silence() string { return describeSilent(p.silent) }

func describeSilent(silent map[int32]string) string {
	var out []string
	for _, id := range slices.Sorted(maps.Keys(silent)) {
		out = append(out, fmt.Sprintf("node %d could not be queried: %s", id, silent[id]))
	}
	if len(out) == 0 {
		return ""
	}
	return " (" + strings.Join(out, "; ") + ")"
}

// compareCopies reads the source and every copy with the same offsets. The nodes in abort first abort open transactions.
func (a *Adopter) compareCopies(ctx context.Context, p *adoptPlan, topic uint64, abort ...int32) error {
	var nodes []int32
	for id, t := range p.copies {
		if slices.Equal(t.Partitions, p.copies[p.source].Partitions) {
			nodes = append(nodes, id)
		}
	}
	decided := p.excerpts.Merge(p.source)
	contents, errs := peercall.AskAll(nodes, func(id int32) (*foreigntopics.Content, error) {
		return a.brokers.scan(ctx, id, scanQuery{Name: p.request.Topic, Topic: topic, Decided: decided,
			AbortOpen: slices.Contains(abort, id), Senders: p.served, NoOffsets: id != p.source,
			Ignored: id == p.source && a.asksForIgnored(p.request)})
	})
	p.scan = contents[p.source]
	switch err := errs[p.source]; {
	case err != nil:
		return fmt.Errorf("read topic %s on the broker of node %d: %w", p.request.Topic, p.source, err)
	case p.scan.Problem != "":
		return fmt.Errorf("%w: on the broker of node %d it %s", ErrNotAdoptable, p.source, strings.TrimPrefix(p.scan.Problem, "it "))
	}
	p.same = make(map[int32]*foreigntopics.Content)
	for _, id := range nodes {
		content := contents[id]
		err := errs[id]
		switch {
		case err != nil:
			return fmt.Errorf("read topic %s on the broker of node %d: %w", p.request.Topic, id, err)
		case content.Problem == "" && foreigntopics.SameLog(content.Partitions, p.scan.Partitions):
			p.same[id] = content
		}
	}
	return nil
}

// decide determines what happens to each node's copy. A majority must be able to hold the topic, to store new writes.
func (p *adoptPlan) decide(nodes []int32) error {
	r := &p.result
	r.Topic = p.request.Topic
	r.Partitions = len(p.scan.Partitions)
	for _, part := range p.scan.Partitions {
		r.Offsets += part.End - part.Start
	}
	groups := make(map[string]bool)
	for _, o := range p.scan.Offsets {
		groups[string(o.Group)] = true
	}
	r.Groups = len(groups)
	r.ShareDoubts = p.scan.ShareDoubts
	var differ []string
	for _, id := range nodes {
		t, has := p.copies[id]
		_, silent := p.silent[id]
		switch {
		case p.same[id] != nil:
			r.Sources = append(r.Sources, id)
		case has && slices.Contains(p.request.Discard, id):
			r.Discarded = append(r.Discarded, id)
			r.Copying = append(r.Copying, id)
			p.discard = append(p.discard, t.CopyID)
		case has && !t.Empty():
			differ = append(differ, fmt.Sprint(id))
			r.Aside = append(r.Aside, id)
		case !silent:
			r.Copying = append(r.Copying, id)
		}
	}
	if len(differ) > 0 && p.request.From == 0 {
		return fmt.Errorf("adopt topic %s: %w: that of node %d, and others on %s; say which with --from NODE, the others' are kept aside",
			p.request.Topic, ErrConflict, p.source, strings.Join(differ, ", "))
	}
	if able := len(r.Sources) + len(r.Copying); able < quorum.Majority(len(nodes)) {
		return fmt.Errorf("adopt topic %s: %w: only %d of %d nodes could hold it, and a majority must: save what only another copy has, and then discard it with --discard NODE (node %s)%s",
			p.request.Topic, ErrConflict, able, len(nodes), strings.Join(differ, " or "), p.silence())
	}
	return nil
}

// adopted is the part of the plan that the catalog stores.
func (p *adoptPlan) adopted() *fsm.Adopted {
	a := &fsm.Adopted{Discard: p.discard, Partitions: p.scan.Partitions, Transactions: p.scan.Transactions}
	for _, id := range p.result.Sources {
		a.Sources = append(a.Sources, cmp.Or(p.same[id].CopyID, foreigntopics.NoCopy))
	}
	return a
}
