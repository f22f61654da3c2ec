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

// hasNoRoom says whether a consumer group is new, and the catalog takes no more. g may be nil.
func (c *Coordinator) hasNoRoom(g *group, name string) bool {
	return g == nil && c.settings().Full && !c.log.HasGroup(name)
}

// CatalogFull says whether the catalog takes nothing that makes it larger.
func (c *Coordinator) CatalogFull() bool { return c.settings().CatalogFull }

// hasNoRoomFor says whether the catalog is full, and a commit would add to it.
func (c *Coordinator) hasNoRoomFor(group string, offsets []consumers.OffsetToCommit) (grows bool) {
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

// lastEpoch is the generation or epoch in which a consumer group begins to refuse its members.
// The state machine rejects a counter that has wrapped, and that would end the coordinator of
// all consumer groups. The numbers above are for removing the members, so that the consumer
// group can be deleted.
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

// bytesWhenFull is what a member that joins again, or a group's assignments, may have in a full catalog.
const bytesWhenFull = 64 << 10

// memberBytes counts the id and the protocols' names twice: the roster repeats one of each.
func memberBytes(m *consumers.GroupMember) int {
	size := memberOverhead + 2*len(m.ID) + len(m.Instance) + len(m.ClientID) + len(m.ClientHost)
	for _, p := range m.Protocols {
		size += 2*stringOverhead + 2*len(p.Name) + len(p.Metadata)
	}
	return size
}

// membersFit is rosterFits for the consumer protocol: new targets may write every member. next
// takes the place of before. Partitions are not counted, because no member decides on them.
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
		size += shownID + len(s.Process) + len(s.Endpoint.Host)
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
	// pendingOverhead stands for an id's timer, and a consumer group that exists only for it.
	pendingOverhead = 1 << 10
)

// recentIDs are the ids that were handed out last, the oldest first. Only these may be pending.
type recentIDs struct {
	ids   []recentID
	bytes int
}

type recentID struct{ group, id string }

func (r recentID) bytes() int { return pendingOverhead + len(r.group) + len(r.id) }

// notePendingID makes room for a new id by dropping the oldest. A member uses its id at once, or
// asks for another. To refuse new ids would let one client keep all others out.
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
