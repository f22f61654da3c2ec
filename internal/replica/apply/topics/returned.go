package topics

import (
	"context"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// A broker may come back with files that it had earlier, because its volume is mounted again, a backup is restored, or a broker
// exchange is undone. Such a topic is bound again. The write that stores the binding also increments Binding.Returns, so no crash
// can let a partition skip its comparison with the committed log (apply/returned.go).

// ReplicaNotes is what a node knows about one replica of a partition, and cannot read from the replica itself.
type ReplicaNotes struct {
	Fault    string `json:"fault,omitempty"`    // the reason of its quarantine
	FlatEnd  uint64 `json:"flat_end,omitempty"` // see apply/flatcopy.go
	Unproved bool   `json:"unproved,omitempty"` // see apply/keyproof.go
}

// FormerNotes are the notes about a broker's topic at the time when another took its place, by partition.
type FormerNotes struct {
	UUID       [16]byte               `json:"uuid"`
	Partitions map[int32]ReplicaNotes `json:"partitions"`
}

// NotesAtReturn returns what was known about a partition of the bound topic before its files disappeared.
func (b *Binding) NotesAtReturn(partition int32) ReplicaNotes {
	for _, former := range b.FormerNotes {
		if former.UUID == b.UUID {
			return former.Partitions[partition]
		}
	}
	return ReplicaNotes{}
}

// RemembersQuarantine reports whether a partition's quarantine is recorded under the id of a former topic, so that the quarantine
// resumes if that topic's files return.
func (b *Binding) RemembersQuarantine(partition int32, reason string) bool {
	return slices.ContainsFunc(b.FormerNotes, func(former FormerNotes) bool {
		return former.UUID != b.UUID && former.Partitions[partition].Fault == reason
	})
}

// formerNotes returns the notes that the binding b keeps when it replaces old.
func (k *Keeper) formerNotes(id uint64, old, b Binding) []FormerNotes {
	if b.Gone {
		return nil
	}

	if old.Name == "" || old.UUID == b.UUID || k.bound.notesOf == nil {
		return old.FormerNotes
	}

	kept := slices.DeleteFunc(slices.Clone(old.FormerNotes), func(former FormerNotes) bool {
		return former.UUID == old.UUID || !slices.Contains(b.uuids(), former.UUID)
	})
	if notes := k.bound.notesOf(id, old); len(notes) > 0 {
		kept = append(kept, FormerNotes{old.UUID, notes})
	}
	return kept
}

// bindAgain binds an earlier replica of a topic. The name is locked, and no lane has a permit.
func (k *Keeper) bindAgain(ctx context.Context, b Binding, want *fsm.Open, info broker.TopicInfo) error {
	b.UUID = info.UUID
	b.Freed = 0
	b.Returns++
	if err := k.bind(want.Topic, b); err != nil {
		return err
	}
	k.log.Info("an earlier replica of a topic has returned to the broker: it will catch up, and be served once it matches the committed log",
		"topic", want.Name, "topic-id", want.Topic)

	// The returned topic does not have the partitions and settings that were added in its absence.
	k.mu.Lock()
	delete(k.configs.seen, want.Topic)
	k.mu.Unlock()

	if err := k.extend(ctx, info, want); err != nil {
		return err
	}
	return k.configure(ctx, want)
}

// The beginnings of the reasons for which Ensure refuses a topic that is not bound. Stored quarantines have them, so they must
// not change.
const (
	hasEarlierTopic = "the broker has an earlier replica of the topic again"
	hasForeignTopic = "the broker already has a topic "
	hasOwnCopy      = "the broker keeps a copy of its own of topic "
)

// IsAboutUnboundTopic reports whether a quarantine's reason says only that the broker's topic was not the bound one. Such a
// quarantine does not mean that a replica is damaged.
func IsAboutUnboundTopic(reason string) bool {
	_, text, _ := strings.Cut(reason, ": ")
	return strings.HasPrefix(text, hasEarlierTopic) || strings.HasPrefix(text, hasForeignTopic) || strings.HasPrefix(text, hasOwnCopy)
}
