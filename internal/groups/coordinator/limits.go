package coordinator

import (
	"math"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// A group's members are committed in one Raft entry, and so are their assignments. A request that would make such an entry larger than
// Settings.MaxEntryBytes is refused before it changes anything, so that it harms neither other members nor other groups.

func validGroupID(name string) bool { return name != "" && len(name) <= consumers.MaxGroupID }

// newMemberID returns a member id in Kafka's format. It shortens the prefix to fit the protocol's limit for strings.
func newMemberID(prefix string) string {
	suffix := "-" + newUUID()
	return prefix[:min(len(prefix), math.MaxInt16-len(suffix))] + suffix
}

func (c *Coordinator) fitsInEntry(cmd fsm.Command) bool {
	return cmd.Size() <= c.settings().MaxEntryBytes
}

// exceedsGroupLimit reports whether the group is new and the catalog's limit for groups is reached. g may be nil.
func (c *Coordinator) exceedsGroupLimit(g *group, name string) bool {
	return g == nil && c.settings().GroupLimitReached && !c.log.HasGroup(name)
}

// CatalogFull reports whether the catalog has reached its size limit.
func (c *Coordinator) CatalogFull() bool { return c.settings().CatalogFull }

// growsFullCatalog reports whether the catalog is full and the offset commit would make it larger.
func (c *Coordinator) growsFullCatalog(group string, offsets []consumers.OffsetToCommit) (grows bool) {
	if c.CatalogFull() {
		c.log.Read(func(s *fsm.Group) {
			g := s.Catalog.Consumers.Groups[group]
			grows = g == nil || slices.ContainsFunc(offsets, func(o consumers.OffsetToCommit) bool {
				before, exists := g.Offsets[o.TP]
				return !exists || len(o.Metadata) > len(before.Metadata)
			})
		})
	}
	return grows
}

// maxEpoch is the generation or group epoch at which a group starts to refuse members. The state machine would reject a counter that
// has overflowed, and that would stop the coordinator for all groups. The epochs above maxEpoch are left for removing members, so that
// the group can still be deleted.
const maxEpoch = math.MaxInt32 - 1<<20

// Upper bounds for the bytes that the encoding adds to each member and to each string.
const (
	memberOverhead = 128
	stringOverhead = 8
)

// generationFits reports whether the next generation still fits into one Raft entry, and into the catalog, if the member joins.
func (c *Coordinator) generationFits(g *group, j *joinRequest) bool {
	joiner := consumers.GroupMember{ID: j.MemberID, ClientID: j.client.ID, ClientHost: j.client.Host, Protocols: j.offeredProtocols()}
	if j.InstanceID != nil {
		joiner.Instance = *j.InstanceID
	}
	if joiner.ID == "" {
		joiner.ID = newMemberID(j.idPrefix())
	}
	size := len(g.name) + len(j.ProtocolType) + memberBytes(&joiner) + g.totals.bytes
	for _, id := range slices.Compact([]string{j.MemberID, g.staticMembers[joiner.Instance]}) {
		if m := g.members[id]; m != nil { // the join replaces this member, but may keep its client id, host and instance id
			size += len(m.ClientID) + len(m.ClientHost) + len(m.Instance) - memberBytes(&m.GroupMember)
		}
	}
	known := g.members[j.MemberID] != nil || g.staticMembers[joiner.Instance] != ""
	return size <= c.settings().MaxEntryBytes && (!c.CatalogFull() || known && memberBytes(&joiner) <= maxBytesWhenFull)
}

// maxBytesWhenFull limits a rejoining member's metadata, and a group's assignments, while the catalog is full.
const maxBytesWhenFull = 64 << 10

// memberBytes bounds a member's encoded size. Its id and protocol names count twice, in case they become the leader and the protocol.
func memberBytes(m *consumers.GroupMember) int {
	size := memberOverhead + 2*len(m.ID) + len(m.Instance) + len(m.ClientID) + len(m.ClientHost)
	for _, p := range m.Protocols {
		size += 2*stringOverhead + 2*len(p.Name) + len(p.Metadata)
	}
	return size
}

// membersFit is like generationFits for a modern group, where a new target assignment may write every member in one entry. before and next
// are the member's old and new states. Partitions are not counted, because members do not control them.
func (c *Coordinator) membersFit(g *group, before, next *consumers.ModernMember) bool {
	size := modernMemberBytes(next)
	if before.ID != "" && size <= modernMemberBytes(before) {
		return true
	}
	for id, m := range g.modern.members {
		if id != before.ID {
			size += modernMemberBytes(&m.ModernMember)
		}
	}
	var update consumers.UpdateMembers
	g.modern.kind.fillUpdate(g.modern, &update)
	return len(g.name)+len(update.Topology)+size <= c.settings().MaxEntryBytes && !c.CatalogFull()
}

func modernMemberBytes(m *consumers.ModernMember) int {
	size := memberOverhead + 2*len(m.ID) + len(m.Instance) + len(m.Rack) + len(m.ClientID) + len(m.ClientHost) + len(m.Pattern)
	if m.Classic != nil {
		size += memberBytes(&consumers.GroupMember{Protocols: m.Classic.Protocols})
	}
	if s := m.Streams; s != nil {
		size += maxShutdownIDBytes + len(s.Process) + len(s.Endpoint.Host)
		for _, tag := range s.Tags {
			size += stringOverhead + len(tag.Key) + len(tag.Value)
		}
	}
	for _, names := range [][]string{m.Topics, m.MatchedTopics} {
		for _, name := range names {
			size += stringOverhead + len(name)
		}
	}
	return size
}

const (
	// maxPendingBytes limits the memory for the pending member ids of all groups together.
	maxPendingBytes = 32 << 20
	// pendingOverhead estimates the memory of an id's timer, and of a group that exists only for that id.
	pendingOverhead = 1 << 10
)

// recentIDs lists the most recently issued member ids, oldest first. An id that drops out of the list is no longer pending.
type recentIDs struct {
	ids   []recentID
	bytes int
}

type recentID struct{ group, id string }

func (r recentID) bytes() int { return pendingOverhead + len(r.group) + len(r.id) }

// recordPendingID records a new id, and evicts the oldest ones above the limit. Eviction is safe, because a client uses its id at once
// or asks for another. Refusing new ids instead would let one client lock out all others.
func (c *Coordinator) recordPendingID(next recentID) {
	r := &c.recentIDs
	r.ids = append(r.ids, next)
	r.bytes += next.bytes()
	for r.bytes > maxPendingBytes {
		old := r.ids[0]
		r.ids[0] = recentID{}
		r.ids = r.ids[1:]
		r.bytes -= old.bytes()
		c.whenIdle(old.group, func(g *group) {
			if g != nil && g.pendingIDs[old.id] != nil {
				c.dropPendingID(g, old.id)
				c.dropIfUnused(g)
			}
		}, func() {})
	}
}
