package coordinator

import (
	"math"
	"slices"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// The members of a consumer group are committed in one entry, and so are their assignments. A
// request that would make such an entry larger than Settings.MaxBytes is refused before it
// changes anything. So it harms neither the other members nor other consumer groups.

// validGroup says whether members may use a name for their consumer group.
func validGroup(name string) bool { return name != "" && len(name) <= consumers.MaxGroupID }

// newMemberID returns an id in Kafka's form that fits into a string of the protocol.
func newMemberID(prefix string) string {
	suffix := "-" + newUUID()
	return prefix[:min(len(prefix), math.MaxInt16-len(suffix))] + suffix
}

// fits says whether a command may be proposed.
func (c *Coordinator) fits(cmd fsm.Command) bool { return cmd.Size() <= c.settings().MaxBytes }

// exceedsGroupLimit reports whether the group is new and the catalog's limit for groups is reached. g may be nil.
func (c *Coordinator) exceedsGroupLimit(g *group, name string) bool {
	return g == nil && c.settings().Full && !c.log.HasGroup(name)
}

// CatalogFull reports whether the catalog has reached its size limit.
func (c *Coordinator) CatalogFull() bool { return c.settings().CatalogFull }

// growsFullCatalog says whether the catalog is full, and a commit would add to it.
func (c *Coordinator) growsFullCatalog(group string, offsets []consumers.OffsetToCommit) (grows bool) {
	if c.CatalogFull() {
		c.log.Read(func(s *fsm.Group) {
			g := s.Catalog.Consumers.Groups[group]
			grows = g == nil || slices.ContainsFunc(offsets, func(o consumers.OffsetToCommit) bool {
				before, has := g.Offsets[o.TP]
				return !has || len(o.Metadata) > len(before.Metadata)
			})
		})
	}
	return grows
}

// lastEpoch is the generation or epoch from which a group rejects its members. The state machine would reject a wrapped counter,
// which would stop the coordinator of all groups. The numbers above it are left for removing the members, so that the group can
// be deleted.
const lastEpoch = math.MaxInt32 - 1<<20

// Upper bounds of what the encodings add to the strings.
const (
	memberOverhead = 128
	stringOverhead = 8
)

// rosterFits says whether the next generation fits into an entry if a member joins.
func (c *Coordinator) rosterFits(g *group, j *joinRequest) bool {
	joins := consumers.GroupMember{ID: j.MemberID, ClientID: j.client.ID, ClientHost: j.client.Host, Protocols: j.offered()}
	if j.InstanceID != nil {
		joins.Instance = *j.InstanceID
	}
	if joins.ID == "" {
		joins.ID = newMemberID(j.idPrefix())
	}
	size := len(g.name) + len(j.ProtocolType) + memberBytes(&joins) + g.sums.bytes
	for _, id := range slices.Compact([]string{j.MemberID, g.static[joins.Instance]}) {
		if m := g.members[id]; m != nil { // it is replaced, but these strings may stay as they are
			size += len(m.ClientID) + len(m.ClientHost) + len(m.Instance) - memberBytes(&m.GroupMember)
		}
	}
	known := g.members[j.MemberID] != nil || g.static[joins.Instance] != ""
	return size <= c.settings().MaxBytes && (!c.CatalogFull() || known && memberBytes(&joins) <= bytesWhenFull)
}

// bytesWhenFull limits a rejoining member's metadata, and a group's assignments, while the catalog is full.
const bytesWhenFull = 64 << 10

// memberBytes counts the id and the protocols' names twice: the roster repeats one of each.
func memberBytes(m *consumers.GroupMember) int {
	size := memberOverhead + 2*len(m.ID) + len(m.Instance) + len(m.ClientID) + len(m.ClientHost)
	for _, p := range m.Protocols {
		size += 2*stringOverhead + 2*len(p.Name) + len(p.Metadata)
	}
	return size
}

// membersFit is rosterFits for the consumer protocol, where a new assignment may write every member. next replaces before.
// Partitions are not counted, because members do not control them.
func (c *Coordinator) membersFit(g *group, before, next *consumers.EpochMember) bool {
	size := epochMemberBytes(next)
	if before.ID != "" && size <= epochMemberBytes(before) {
		return true
	}
	for id, m := range g.epochs.members {
		if id != before.ID {
			size += epochMemberBytes(&m.EpochMember)
		}
	}
	var rest consumers.UpdateMembers
	g.epochs.kind.mark(g.epochs, &rest)
	return len(g.name)+len(rest.Topology)+size <= c.settings().MaxBytes && !c.CatalogFull()
}

func epochMemberBytes(m *consumers.EpochMember) int {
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
	for _, names := range [][]string{m.Topics, m.Matches} {
		for _, name := range names {
			size += stringOverhead + len(name)
		}
	}
	return size
}

const (
	// maxPendingBytes bounds the ids that were handed out and not used yet, of all consumer groups.
	maxPendingBytes = 32 << 20
	// pendingOverhead estimates the memory of an id's timer, and of a group that exists only for that id.
	pendingOverhead = 1 << 10
)

// recentIDs are the ids that were handed out last, the oldest first. Only these may be pending.
type recentIDs struct {
	ids   []recentID
	bytes int
}

type recentID struct{ group, id string }

func (r recentID) bytes() int { return pendingOverhead + len(r.group) + len(r.id) }

// notePendingID records a new id and evicts the oldest ones. That is safe: a member uses its id at once, or asks again. Rejecting
// new ids instead would let one client lock out all others.
func (c *Coordinator) notePendingID(next recentID) {
	r := &c.recent
	r.ids, r.bytes = append(r.ids, next), r.bytes+next.bytes()
	for r.bytes > maxPendingBytes {
		old := r.ids[0]
		r.ids[0] = recentID{}
		r.ids, r.bytes = r.ids[1:], r.bytes-old.bytes()
		c.whenIdle(old.group, func(g *group) {
			if g != nil && g.pendingIDs[old.id] != nil {
				c.dropPendingID(g, old.id)
				c.dropUnused(g)
			}
		}, func() {})
	}
}
