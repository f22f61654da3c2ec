package coordinator

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// modernGroup holds the committed members of a consumer-protocol (KIP-848), share or streams group, like Kafka's ModernGroup. Members
// report their subscriptions and owned partitions in heartbeats, and get their assignments in the responses.
type modernGroup struct {
	consumers.GroupMetadata
	kind          groupType
	members       map[string]*modernMember
	staticMembers map[string]string   // member ids by group.instance.id
	owners        map[resource]string // the id of the member that owns each resource, until that member has revoked it
	topicsVersion uint64              // the Topics.Version from which TopicsHash was computed

	lastAssignedAt  time.Time // when the target assignment was last computed
	initialDelayEnd time.Time // the end of a streams group's initial rebalance delay
	isCommitted     bool      // the group has been committed to the replicated state

	targetCount   int // how many partitions the target assignment has, or will have once it is recomputed
	ownedCount    int // how many partitions the members own exclusively
	reservedCount int // how many partitions the group has reserved; see assignmentlimit.go
	maxOwnersLen  int // the largest len(owners) since that map was allocated

	classicCount    int            // how many members use the classic protocol
	protocolSupport map[string]int // by protocol name, how many classic members support it
}

// modernMember adds the coordinator's timers to a member's committed state.
type modernMember struct {
	consumers.ModernMember
	sessionTimer    *deadlineTimer
	revocationTimer *deadlineTimer // removes the member if it does not revoke its partitions in time
	joinSyncTimer   *deadlineTimer // removes a classic member that does not join or sync in time

	matchedVersion uint64 // the Topics.Version that the member's pattern was last matched against
	matchedAt      time.Time
}

// size returns the number of members. g may be nil.
func (g *modernGroup) size() int {
	if g == nil {
		return 0
	}
	return len(g.members)
}

// hasMembers reports whether the group has members, including classic members that are still joining.
func (g *group) hasMembers() bool { return g.state != empty || g.modern.size() > 0 }

// newModernGroup continues the epoch from a classic generation. A new group starts at 1, so its first join raises it to 2, as in Kafka.
func newModernGroup(generation int32) *modernGroup {
	epoch := max(generation, 1)
	return &modernGroup{
		GroupEpoch: epoch, AssignmentEpoch: epoch,
		members:         make(map[string]*modernMember),
		staticMembers:   make(map[string]string),
		owners:          make(map[resource]string),
		protocolSupport: make(map[string]int),
	}
}

// makeModern turns an empty group into a modern group of the given type.
func (g *group) makeModern(kind groupType) {
	g.modern = newModernGroup(g.generation)
	g.modern.kind = kind
}

// loadModernGroup restores a modern group's committed members, and restarts their timeouts.
func (c *Coordinator) loadModernGroup(g *group, stored Committed) error {
	all, err := stored.Members.All()
	if err != nil {
		return err
	}
	kind, err := typeOf(stored)
	if err != nil {
		return err
	}
	g.makeModern(kind)
	for i := range all {
		g.modern.targetCount += len(all[i].Target)
	}
	c.applyUpdate(g, &consumers.UpdateMembers{Metadata: stored.Members.GroupMetadata, Changed: all})
	return nil
}

func (c *Coordinator) applyUpdate(g *group, update *consumers.UpdateMembers) {
	modern := g.modern
	modern.GroupMetadata = update.Metadata
	modern.isCommitted = true
	g.protocolType = modern.kind.name()
	for _, id := range update.Removed {
		if m := modern.members[id]; m != nil {
			modern.remove(m)
		}
	}
	for i := range update.Changed {
		c.putModernMember(g, &update.Changed[i])
	}
	if modern.size() == 0 {
		modern.targetCount = 0
	}
	c.setTargetCount(modern, modern.targetCount)
	modern.shrinkOwners()
}

func (c *Coordinator) putModernMember(g *group, committed *consumers.ModernMember) {
	modern := g.modern
	id := committed.ID
	m := modern.members[id]
	isNew := m == nil
	if isNew {
		m = &modernMember{
			joinSyncTimer:   c.newRemovalTimer(g, id, "it did not send JoinGroup or SyncGroup within the rebalance timeout"),
			sessionTimer:    c.newRemovalTimer(g, id, sessionExpired),
			revocationTimer: c.newRemovalTimer(g, id, "it did not revoke its partitions within the rebalance timeout"),
		}
	}
	modern.releaseResources(m)
	oldRevoking := m.Revoking
	m.ModernMember = *committed
	modern.members[id] = m
	modern.countClassic(m, 1)
	if isNew {
		m.sessionTimer.set(c.configOf(g).sessionOf(m))
	}
	if m.Instance != "" {
		modern.staticMembers[m.Instance] = id
	}
	for _, tp := range slices.Concat(m.Assigned, m.Revoking) {
		resources := modern.kind.exclusiveResources(committed, tp)
		modern.ownedCount += min(len(resources), 1)
		for _, r := range resources {
			modern.owners[r] = id
		}
	}
	switch {
	case len(m.Revoking) == 0:
		m.revocationTimer.stop()
	case !slices.Equal(m.Revoking, oldRevoking): // one heartbeat may end a revocation and begin the next
		m.revocationTimer.set(ms(m.RebalanceMs))
	}
}

func (c *Coordinator) newRemovalTimer(g *group, id, reason string) *deadlineTimer {
	return c.newTimer(g.name, func(g *group) {
		c.logRemoval(g, id, reason)
		c.removeModernMembers(g, []string{id}, func() {}, func() {})
	})
}

// releaseResources frees the member's exclusive resources, and takes the member out of the counts of classic members.
func (g *modernGroup) releaseResources(m *modernMember) {
	g.countClassic(m, -1)
	for _, tp := range slices.Concat(m.Assigned, m.Revoking) {
		resources := g.kind.exclusiveResources(&m.ModernMember, tp)
		g.ownedCount -= min(len(resources), 1)
		for _, r := range resources {
			if g.owners[r] == m.ID {
				delete(g.owners, r)
			}
		}
	}
}

// isFree reports whether m may take tp, which requires that no other member owns one of its exclusive resources. A static member that
// rejoins inherits the resources of its previous member id.
func (g *modernGroup) isFree(m *consumers.ModernMember, tp fsm.TP) bool {
	return !slices.ContainsFunc(g.kind.exclusiveResources(m, tp), func(r resource) bool {
		owner := g.owners[r]
		return owner != "" && owner != m.ID && owner != g.staticMembers[m.Instance]
	})
}

// allLeftTemporarily reports whether every member is a static member that has left with staticLeaveEpoch.
func (g *modernGroup) allLeftTemporarily() bool {
	for _, m := range g.members {
		if !m.LeftTemporarily {
			return false
		}
	}
	return true
}

func (g *modernGroup) sortedMembers() (all []*consumers.ModernMember) {
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		all = append(all, &g.members[id].ModernMember)
	}
	return all
}

func (m *modernMember) stopTimers() {
	m.sessionTimer.stop()
	m.revocationTimer.stop()
	m.joinSyncTimer.stop()
}

func (g *modernGroup) remove(m *modernMember) {
	m.stopTimers()
	g.releaseResources(m)
	delete(g.members, m.ID)
	if g.staticMembers[m.Instance] == m.ID {
		delete(g.staticMembers, m.Instance)
	}
}

func (g *modernGroup) stopTimers() {
	for _, m := range g.members {
		m.stopTimers()
	}
}

// removeModernMembers commits the removal of members. The remaining members get the freed partitions through their next heartbeats.
// onCommit and onClose are called as in commitUpdate.
func (c *Coordinator) removeModernMembers(g *group, ids []string, onCommit, onClose func()) {
	ids = slices.DeleteFunc(ids, func(id string) bool { return g.modern.size() == 0 || g.modern.members[id] == nil })
	slices.Sort(ids)
	ids = slices.Compact(ids) // repeated ids could make the entry too large
	if len(ids) == 0 {
		onCommit()
		return
	}
	u := &consumers.UpdateMembers{Metadata: g.modern.GroupMetadata, Removed: ids}
	if u.Metadata.GroupEpoch < math.MaxInt32 { // at the highest epoch, members are removed without raising it
		u.Metadata.GroupEpoch++
	}
	if len(ids) == g.modern.size() {
		u.Metadata.ShutdownMemberID = ""
	}
	c.commitUpdate(g, u, onCommit, onClose)
}

// state returns the state's name in Kafka's tools.
func (g *modernGroup) state(t *Topics) string {
	switch {
	case len(g.members) == 0:
		return "Empty"
	case g.kind.state(t) != "":
		return g.kind.state(t)
	case g.GroupEpoch > g.AssignmentEpoch:
		return "Assigning"
	}
	for _, m := range g.members {
		if m.Epoch != g.AssignmentEpoch || m.AwaitsPartitions || len(m.Revoking) > 0 {
			return "Reconciling"
		}
	}
	return "Stable"
}

// preferredAssignor returns the assignor that most members ask for.
func preferredAssignor(members []*consumers.ModernMember) string {
	votes := make(map[string]int)
	for _, m := range members {
		if m.Assignor != "" {
			votes[m.Assignor]++
		}
	}
	if len(votes) == 0 {
		return uniformAssignor
	}
	return slices.MaxFunc(slices.Sorted(maps.Keys(votes)), func(a, b string) int { return cmp.Compare(votes[a], votes[b]) })
}

// subscribedIDs returns the catalog ids of the existing topics that a member subscribes to.
func (t *Topics) subscribedIDs(m *consumers.ModernMember) []uint64 {
	return t.catalogIDs(slices.Concat(m.Topics, m.MatchedTopics))
}

// makeClassic turns an empty modern group into a classic group, whose generation continues from the group epoch.
func (g *group) makeClassic() {
	if g.modern != nil {
		g.generation = max(g.generation, g.modern.GroupEpoch)
		g.modern = nil
	}
}

// validateCommit returns the error code if a member of a modern group may not commit offsets.
func (g *modernGroup) validateCommit(sender Committer) int16 {
	m := g.members[sender.MemberID]
	switch {
	case m == nil:
		return kerr.UnknownMemberID.Code
	case m.Classic != nil:
		_, code := g.validateClassicMember(sender.MemberID, sender.Instance, sender.Generation)
		return code
	case sender.Version < 9:
		return kerr.UnsupportedVersion.Code
	case sender.Generation != m.Epoch:
		return kerr.StaleMemberEpoch.Code
	}
	return codeNone
}

// memberWithOlderEpoch returns the committer's member if the commit has an older member epoch, and otherwise nil. Such a member may
// still commit offsets for the partitions that it has owned since that epoch.
func (g *group) memberWithOlderEpoch(sender Committer) *modernMember {
	if g == nil || g.modern.size() == 0 || g.isShare() || sender.Version < 9 || sender.Generation < 0 {
		return nil
	}
	if m := g.modern.members[sender.MemberID]; m != nil && m.Classic == nil && sender.Generation < m.Epoch {
		return m
	}
	return nil
}

// hasOwnedSince reports whether the member has owned the partition without interruption since the given epoch.
func (g *modernGroup) hasOwnedSince(m *modernMember, t *Topics, tp fsm.TP, epoch int32) bool {
	tp, assignable := g.kind.assignmentUnit(t, tp)
	since, owns := m.OwnedSince(tp)
	return assignable && owns && since <= epoch
}

// ValidateOffsetFetch validates the member id and member epoch of an OffsetFetch, and returns the error code.
func (c *Coordinator) ValidateOffsetFetch(group, member string, epoch int32) int16 {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[group]
	if g == nil || g.modern.size() == 0 {
		return codeNone
	}
	switch m := g.modern.members[member]; {
	case m == nil:
		return kerr.UnknownMemberID.Code
	case m.Epoch != epoch:
		return kerr.StaleMemberEpoch.Code
	}
	return codeNone
}

// isStable reports whether the group has members, and all of them have their assignments.
func (g *group) isStable(t *Topics) bool {
	return g.state == stable || g.modern.size() > 0 && g.modern.state(t) == "Stable"
}
