package topics

import (
	"encoding/hex"
	"fmt"
	"slices"

	"lockstep/fsm/changes"
	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/store"
)

// Binding ties a topic of the catalog to the broker's topic id. It is stored, because a name
// does not identify a topic.
type Binding struct {
	Name string   `json:"name"`
	UUID [16]byte `json:"uuid"` // the broker's topic id, zero if it has none
	Gone bool     `json:"gone"` // the topic was deleted and must not be created again
	// Deletion numbers the Gone bindings in the order of their deletion. See pruned.go.
	Deletion uint64 `json:"deletion,omitempty"`
	// Former are the ids that the topic had on this broker before a rebuild or a loss, oldest first. A backup may bring
	// one back, and so may undoing a broker replacement. Zero is a broker without topic ids.
	Former [][16]byte `json:"former,omitempty"`
	// FormerNotes describe the topics in Former, and Returns counts how often one of them was bound again. See returned.go.
	FormerNotes []FormerNotes `json:"former_notes,omitempty"`
	Returns     uint64        `json:"returns,omitempty"`
	// HasCleanupPolicy says that the broker's topic has its own cleanup.policy, so the broker's
	// default has no effect on it.
	HasCleanupPolicy bool `json:"told,omitempty"`
	// Revision numbers the config last sent to the broker. Older configs are never sent: they might make the broker compact
	// records that were written under the newer one.
	Revision uint64 `json:"revision,omitempty"`
	// Freeing says that the broker's topic may have retention.bytes=0. Freed is the sum of its log end offsets when that setting
	// last stayed long enough to delete the segments. See emptied.go.
	Freeing bool  `json:"freeing,omitempty"`
	Freed   int64 `json:"freed,omitempty"`
	// BatchLimit is the topic's max.message.bytes from before Freeing.
	BatchLimit string `json:"batch_limit,omitempty"`
	// HandedBack says that the broker's topic may have the user's config instead of Lockstep's. See handback.go.
	HandedBack bool `json:"handed_back,omitempty"`
	// Released says that the broker's topic is left to an adoption under another id. See release.go.
	Released bool `json:"released,omitempty"`
}

// storedBindings is the table of bindings, by catalog topic id. notesOf supplies the FormerNotes of a binding.
type storedBindings struct {
	*store.Table[uint64, Binding]
	notesOf func(topic uint64, b Binding) map[int32]ReplicaNotes // Config.Notes
	pruned  prunedBindings
}

// bindingIndex is derived from the stored bindings. The keeper's mu guards it.
type bindingIndex struct {
	withUUID []uint64                 // the live bindings that have a broker topic id, sorted
	uuids    map[[16]byte]int         // number of bindings per broker topic id, including Gone ones
	changed  *changes.Journal[uint64] // see ChangedSettings
}

func newBindingIndex() bindingIndex {
	return bindingIndex{uuids: make(map[[16]byte]int), changed: changes.New[uint64]()}
}

// maxFormer bounds Binding.Former.
const maxFormer = 64

// wasBoundTo reports whether a topic on the broker is an earlier replica of the bound one.
func (b *Binding) wasBoundTo(info broker.TopicInfo) bool { return slices.Contains(b.Former, info.UUID) }

func (b *Binding) uuids() [][16]byte { return append([][16]byte{b.UUID}, b.Former...) }

// withFormer returns b with old's topic ids in Former.
func (b Binding) withFormer(old Binding) Binding {
	b.Former = old.Former
	b.Returns = max(b.Returns, old.Returns)
	if old.UUID != b.UUID && old.Name != "" {
		others := slices.DeleteFunc(slices.Clone(old.Former), func(uuid [16]byte) bool { return uuid == b.UUID })
		if len(others) >= maxFormer {
			// The oldest ones stay. A broker that starts without its volume again and again gets a new topic each time.
			others = slices.Delete(others, maxFormer/2, maxFormer/2+1)
		}
		b.Former = append(others, old.UUID)
	}
	return b
}

func (k *Keeper) Binding(id uint64) (b Binding, bound bool) { return k.bound.Get(id) }

// bind stores the binding of a topic. The name is locked.
func (k *Keeper) bind(id uint64, b Binding) error {
	old, bound := k.bound.Table.Get(id)
	if b.Gone && old.Released { // the broker's topic outlives this id, and is foreign unless it has been adopted
		b = Binding{Name: b.Name, Gone: true}
	} else {
		b = b.withFormer(old)
	}
	if b.Gone {
		b.Deletion = k.bound.pruned.lastDeletion.Add(1)
	}
	b.FormerNotes = k.formerNotes(id, old, b)
	if err := k.bound.PutTogether(id, b); err != nil {
		return fmt.Errorf("store the binding of topic %s: %w", b.Name, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if bound {
		k.unindex(id, old)
	}
	k.index(id, b)
	if b.Gone {
		k.forget(id)
	}
	return nil
}

// index adds a binding to the in-memory indexes, so that lookups need not scan deleted topics. k.mu is held, or no other
// goroutine knows k yet.
func (k *Keeper) index(id uint64, b Binding) {
	for _, uuid := range b.uuids() {
		k.derived.uuids[uuid]++
	}
	o := k.owner(b.Name, id)
	if b.Gone {
		return
	}

	k.live[id] = b
	o.live = append(o.live, id)
	k.derived.changed.Note(id)
	k.catalog.unlisted[id] = true
	if at, found := slices.BinarySearch(k.derived.withUUID, id); !found && b.UUID != [16]byte{} {
		k.derived.withUUID = slices.Insert(k.derived.withUUID, at, id)
	}
}

// unindex is the inverse of index. k.mu is held.
func (k *Keeper) unindex(id uint64, b Binding) {
	for _, uuid := range b.uuids() {
		k.derived.uuids[uuid]--
		if k.derived.uuids[uuid] == 0 {
			delete(k.derived.uuids, uuid)
		}
	}
	if b.Gone {
		return
	}

	o := k.names[b.Name]
	o.live = slices.DeleteFunc(o.live, func(other uint64) bool { return other == id })
	delete(k.live, id)
	k.derived.changed.Note(id)
	delete(k.catalog.unlisted, id)
	if at, found := slices.BinarySearch(k.derived.withUUID, id); found {
		k.derived.withUUID = slices.Delete(k.derived.withUUID, at, at+1)
	}
}

// Bound is a topic of the catalog with its id on the broker.
type Bound struct {
	ID   uint64 `json:"id"`
	Name string `json:"name"`
	UUID string `json:"uuid"`
}

// BoundTopics returns the newest topics that have an id on the broker, at most limit, the newest first.
func (k *Keeper) BoundTopics(limit int) (out []Bound) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, id := range slices.Backward(k.derived.withUUID[max(0, len(k.derived.withUUID)-limit):]) {
		b := k.live[id]
		out = append(out, Bound{id, b.Name, hex.EncodeToString(b.UUID[:])})
	}
	return out
}

// IsBound reports whether the broker's topic belongs, or belonged, to the catalog. If topics
// have no ids, it compares names.
func (k *Keeper) IsBound(info broker.TopicInfo) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if info.UUID != [16]byte{} {
		return k.derived.uuids[info.UUID] > 0
	}
	o := k.names[info.Name]
	return o != nil && slices.ContainsFunc(o.live, func(id uint64) bool { return k.live[id].UUID == info.UUID })
}

// HadTopic reports whether a topic of the catalog has or had that name on this node.
func (k *Keeper) HadTopic(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.names[name] != nil
}
