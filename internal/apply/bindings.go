package apply

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	bolt "go.etcd.io/bbolt"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// binding ties a topic of the catalog to the broker's topic id. It is stored, because a name
// does not identify a topic.
type binding struct {
	Name string   `json:"name"`
	UUID [16]byte `json:"uuid"` // the broker's topic id, zero if it has none
	Gone bool     `json:"gone"` // the topic was deleted and must not be created again
	// HasCleanupPolicy says that the broker's topic has its own cleanup.policy, so the broker's
	// default has no effect on it.
	HasCleanupPolicy bool `json:"told,omitempty"`
}

// BoundTopic is a topic of the catalog with its id on the broker.
type BoundTopic struct {
	ID   uint64 `json:"id"`
	Name string `json:"name"`
	UUID string `json:"uuid"`
}

// BoundTopics returns the newest topics that the broker has, at most limit, the newest first.
func (a *Applier) BoundTopics(limit int) (out []BoundTopic) {
	if a.topics == nil {
		return nil // before Open
	}
	a.topics.mu.Lock()
	defer a.topics.mu.Unlock()
	for id, b := range a.topics.bound {
		if b.Gone || b.UUID == [16]byte{} || len(out) == limit && id < out[limit-1].ID {
			continue
		}
		at, _ := slices.BinarySearchFunc(out, id, func(t BoundTopic, id uint64) int { return cmp.Compare(id, t.ID) })
		out = slices.Insert(out, at, BoundTopic{id, b.Name, hex.EncodeToString(b.UUID[:])})
		out = out[:min(limit, len(out))]
	}
	return out
}

// IsBound reports whether the broker's topic belongs, or belonged, to the catalog. If topics
// have no ids, it compares names.
func (a *Applier) IsBound(info broker.TopicInfo) bool {
	t := a.topics
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range t.bound {
		if b.UUID == info.UUID && (info.UUID != [16]byte{} || b.Name == info.Name && !b.Gone) {
			return true
		}
	}
	return false
}

// HadTopic reports whether a topic of the catalog has or had that name on this node.
func (a *Applier) HadTopic(name string) bool {
	a.topics.mu.Lock()
	defer a.topics.mu.Unlock()
	return a.topics.names[name] != nil
}

var bindingsBucket = []byte("bindings")

// bindings is the file of bindings. Every write is synced before it returns.
type bindings struct{ db *bolt.DB }

func openBindings(path string) (*bindings, error) {
	db, err := bolt.Open(path, 0o600, &bolt.Options{Timeout: time.Second})
	if err != nil {
		return nil, fmt.Errorf("open %s (does another lockstep use this data_dir?): %w", path, err)
	}
	err = db.Update(func(tx *bolt.Tx) error {
		_, err := tx.CreateBucketIfNotExists(bindingsBucket)
		return err
	})
	if err != nil {
		_ = db.Close()
		return nil, fmt.Errorf("prepare %s: %w", path, err)
	}
	return &bindings{db: db}, nil
}

func (b *bindings) close() error { return b.db.Close() }

func bindingKey(topic uint64) []byte { return binary.BigEndian.AppendUint64(nil, topic) }

// partitionKey is the key of a partition in a bucket.
func partitionKey(tp fsm.TP) []byte {
	return binary.BigEndian.AppendUint32(bindingKey(tp.Topic), uint32(tp.Partition))
}

func (b *bindings) put(topic uint64, v binding) error {
	return b.db.Update(func(tx *bolt.Tx) error {
		raw, err := json.Marshal(v)
		if err != nil {
			return err
		}
		return tx.Bucket(bindingsBucket).Put(bindingKey(topic), raw)
	})
}

// all returns every binding by topic id.
func (b *bindings) all() (map[uint64]binding, error) {
	out := make(map[uint64]binding)
	err := b.db.View(func(tx *bolt.Tx) error {
		return tx.Bucket(bindingsBucket).ForEach(func(k, raw []byte) error {
			var v binding
			if len(k) != 8 {
				return fmt.Errorf("a key of %d bytes", len(k))
			}
			if err := json.Unmarshal(raw, &v); err != nil {
				return err
			}
			out[binary.BigEndian.Uint64(k)] = v
			return nil
		})
	})
	return out, err
}

// readPartitions calls f for each partition in a bucket. It creates the bucket if needed.
func (b *bindings) readPartitions(bucket []byte, f func(tp fsm.TP, raw []byte) error) error {
	return b.db.Update(func(tx *bolt.Tx) error {
		all, err := tx.CreateBucketIfNotExists(bucket)
		if err != nil {
			return err
		}
		return all.ForEach(func(k, raw []byte) error {
			if len(k) != 12 {
				return fmt.Errorf("a key of %d bytes", len(k))
			}
			return f(fsm.TP{Topic: binary.BigEndian.Uint64(k), Partition: int32(binary.BigEndian.Uint32(k[8:]))}, raw)
		})
	})
}

// notesOf reads a bucket with one JSON value per partition.
func notesOf[V any](b *bindings, bucket []byte) (map[fsm.TP]V, error) {
	out := make(map[fsm.TP]V)
	err := b.readPartitions(bucket, func(tp fsm.TP, raw []byte) error {
		var v V
		if err := json.Unmarshal(raw, &v); err != nil {
			return fmt.Errorf("partition %s: %w", tp, err)
		}
		out[tp] = v
		return nil
	})
	return out, err
}

// note stores a JSON value about a partition.
func (b *bindings) note(bucket []byte, tp fsm.TP, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return b.db.Update(func(tx *bolt.Tx) error { return tx.Bucket(bucket).Put(partitionKey(tp), raw) })
}

// forget deletes partitions from a bucket, in one write.
func (b *bindings) forget(bucket []byte, tps []fsm.TP) error {
	if len(tps) == 0 {
		return nil
	}
	return b.db.Update(func(tx *bolt.Tx) error {
		for _, tp := range tps {
			if err := tx.Bucket(bucket).Delete(partitionKey(tp)); err != nil {
				return err
			}
		}
		return nil
	})
}
