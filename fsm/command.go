package fsm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
	"lockstep/kafkawire"
)

// A Raft entry holds one or more commands, so that many Produce requests share
// one fsync:
//
//	byte 0     format version (1)
//	uvarint    milliseconds of the leader's monotonic clock since its last entry
//	then, until the end, one command after the other:
//	byte       kind
//	uvarint    length of the body
//	body
//
// If a build does not know a kind or a format version, it returns an error and never skips
// the command: two nodes that skip different commands have different state machines.

// EntryVersion is the format version of the entries that this build writes.
const EntryVersion = 1

// MaxElapsedMs is the most by which one entry advances the clock. It keeps a leader with a
// wrong clock from expiring producers and offsets.
const MaxElapsedMs = 60_000

// Errors of the codec. A node that gets one must stop before the entry.
var (
	// ErrCorruptEntry is returned when an entry cannot be parsed.
	ErrCorruptEntry = errors.New("corrupt raft entry")
	// ErrUnknownCommand is returned when a newer build wrote the entry.
	ErrUnknownCommand = errors.New("raft entry holds a command this build does not know: upgrade this node")
)

// TP names a partition. It is declared in partlog, because the catalog's subpackages need it too.
type TP = partlog.TP

// Command is one encoded command, ready to travel in an entry.
type Command struct {
	Kind Kind
	Body []byte

	// batch follows Body in the entry. EncodeEntry copies it once, because it may be large.
	// A decoded command has everything in Body.
	batch []byte
}

// Size is the number of bytes that the command adds to an entry.
func (c Command) Size() int { return 1 + binary.MaxVarintLen32 + len(c.Body) + len(c.batch) }

// AppendCommand encodes the append of one checked record batch. The caller must not change
// the batch until EncodeEntry has copied it.
func AppendCommand(tp TP, batch []byte) Command {
	body := tp.AppendTo(make([]byte, 0, binary.MaxVarintLen64+binary.MaxVarintLen32))
	return Command{Kind: KindAppend, Body: body, batch: batch}
}

func decodeTP(body []byte) (tp TP, rest []byte, err error) {
	topic, n := codec.Uvarint(body)
	if n <= 0 {
		return tp, nil, fmt.Errorf("topic: %w", ErrCorruptEntry)
	}
	body = body[n:]
	partition, n := codec.Uvarint(body)
	if n <= 0 || partition > math.MaxInt32 {
		return tp, nil, fmt.Errorf("partition: %w", ErrCorruptEntry)
	}
	return TP{Topic: topic, Partition: int32(partition)}, body[n:], nil
}

// decodeAppend is the inverse of AppendCommand. The batch aliases body.
func decodeAppend(body []byte) (any, error) {
	tp, body, err := decodeTP(body)
	if err != nil {
		return nil, fmt.Errorf("append: %w", err)
	}
	batch, rest, err := kafkawire.ParseBatch(body)
	if err != nil || len(rest) != 0 {
		return nil, fmt.Errorf("append to %s: batch of %d bytes: %w", tp, len(body), ErrCorruptEntry)
	}
	return appendArgs{tp, batch}, nil
}

type appendArgs struct {
	tp    TP
	batch kafkawire.Batch
}

// Control encodes a command whose body is a small JSON document. Its argument is one of the
// exported command structs.
func Control(kind Kind, body any) Command {
	return Command{Kind: kind, Body: mustJSON(body)}
}

// decodeControl rejects unknown fields: a build that ignored one could compute a different result than the other nodes.
func decodeControl(body []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("%T: %w: %w", into, ErrCorruptEntry, err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return fmt.Errorf("%T: %w: something follows the document", into, ErrCorruptEntry)
	}
	return nil
}

// EncodeEntry encodes commands as one Raft entry. The result must never be modified: Raft,
// its cache and the state machine share it.
func EncodeEntry(elapsedMs uint32, cmds []Command) []byte {
	size := 1 + binary.MaxVarintLen32
	for _, c := range cmds {
		size += c.Size()
	}
	b := make([]byte, 0, size)
	b = append(b, EntryVersion)
	b = binary.AppendUvarint(b, uint64(elapsedMs))
	for _, c := range cmds {
		b = append(b, byte(c.Kind))
		b = binary.AppendUvarint(b, uint64(len(c.Body)+len(c.batch)))
		b = append(b, c.Body...)
		b = append(b, c.batch...)
	}
	return b
}

// DecodeEntry is the inverse of EncodeEntry. The commands' bodies alias data.
func DecodeEntry(data []byte) (elapsedMs uint32, cmds []Command, err error) {
	if len(data) == 0 {
		return 0, nil, fmt.Errorf("empty: %w", ErrCorruptEntry)
	}
	if data[0] != EntryVersion {
		return 0, nil, fmt.Errorf("format version %d: %w", data[0], ErrUnknownCommand)
	}
	rest := data[1:]
	e, n := codec.Uvarint(rest)
	if n <= 0 || e > 1<<32-1 {
		return 0, nil, fmt.Errorf("clock step: %w", ErrCorruptEntry)
	}
	rest = rest[n:]
	for len(rest) > 0 {
		kind := Kind(rest[0])
		size, n := codec.Uvarint(rest[1:])
		if n <= 0 || size > uint64(len(rest)-1-n) {
			return 0, nil, fmt.Errorf("command %d: %w", len(cmds), ErrCorruptEntry)
		}
		body := rest[1+n : 1+n+int(size) : 1+n+int(size)]
		cmds = append(cmds, Command{Kind: kind, Body: body})
		rest = rest[1+n+int(size):]
	}
	return uint32(e), cmds, nil
}

// HasOnlyRecords reports whether an entry does nothing but append batches.
func HasOnlyRecords(entry []byte) bool {
	_, cmds, err := DecodeEntry(entry)
	return err == nil && !slices.ContainsFunc(cmds, func(c Command) bool {
		return c.Kind != KindAppend && c.Kind != KindAppendMerged && c.Kind != KindAppendInTransaction
	})
}

// Open creates partitions of a topic in a group. Partitions that are open already stay as
// they are.
type Open struct {
	CatalogIndex uint64            `json:"level"` // the catalog version that the proposer read
	Topic        uint64            `json:"topic"`
	Name         string            `json:"name"`
	Total        int32             `json:"total"` // of the topic's partitions, in all groups
	Partitions   []int32           `json:"partitions"`
	Config       map[string]string `json:"config,omitempty"`
	Revision     uint64            `json:"revision,omitempty"` // of Config
	Adopted      *Adopted          `json:"adopted,omitempty"`  // with KindOpenAdopted
	// Recreated is CatalogTopic.Recreated. Only from feature level 1 on.
	Recreated bool `json:"recreated,omitempty"`
	// HasGap says that one of the topic's partitions has the fillers of a gap, or will get them. Only the state has it.
	HasGap bool `json:"has_gap,omitempty"`
	// Pause is CatalogTopic.Pause.
	Pause *Pause `json:"pause,omitempty"`
	// LastBatches is CatalogTopic.LastBatches for the Partitions. Only the command has it.
	LastBatches LastBatches `json:"last_batches,omitempty"`
	// Continues says that the partitions were opened with LastBatches. Only the state has it.
	Continues bool `json:"continues,omitempty"`
}

// Open returns the command that creates some of the topic's partitions. catalogIndex is the catalog version that the proposer read.
func (t *CatalogTopic) Open(catalogIndex uint64, partitions []int32) Open {
	return Open{CatalogIndex: catalogIndex, Topic: t.ID, Name: t.Name, Total: int32(len(t.Groups)),
		Partitions: partitions, Config: t.Config, Revision: t.Revision, Adopted: t.Adopted, Recreated: t.Recreated, Pause: t.Pause,
		LastBatches: t.LastBatches.of(partitions)}
}

// OpenKind returns the kind of the commands that Open returns.
func (t *CatalogTopic) OpenKind() Kind {
	if t.Adopted != nil {
		return KindOpenAdopted
	}
	return KindOpen
}

// Close deletes all partitions of a topic in a group.
type Close struct {
	CatalogIndex uint64 `json:"level"`
	Topic        uint64 `json:"topic"`
	Name         string `json:"name"`
}
