package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/backup/format"
)

// The maximum lengths of the lists in notes. The oldest entries are evicted first.
const (
	maxWriters = 16
	maxEnds    = 16
	maxDamage  = 8
)

// notes are the backup's bookkeeping. They are replicated in the catalog, so they survive a change of uploader, and a clone of
// the cluster has only those from before the cloning. Slices and maps are replaced, never modified.
type notes struct {
	Fork     fork  `json:"fork,omitzero"`
	Recovery int16 `json:"recovery,omitempty"`
	// DataDirs identifies the members' data_dirs. If all have changed, this cluster is a clone.
	DataDirs map[int32]string `json:"places,omitempty"`
	// Writers has each uploader's last tag. Evicted is the number of the last tag that was evicted from the list.
	Writers []format.WriterTag `json:"writers,omitempty"`
	Evicted uint64             `json:"forgotten,omitempty"`
	// Ends are the objects that have no child to reveal their loss: each branch's last complete point, and the first object of an
	// unfinished full backup.
	Ends     []branchEnd  `json:"ends,omitempty"`
	Verified verification `json:"proof,omitzero"`
	Pass     passProgress `json:"pass,omitzero"`
	Damage   []damage     `json:"damage,omitempty"`
}

// fork records why a recovered or cloned cluster switched to a new folder.
type fork struct {
	Suffix string `json:"suffix"`
	From   string `json:"from,omitempty"` // the previous folder, unless it was empty
	Why    string `json:"why"`
	AtMs   int64  `json:"at_ms"`
}

type branchEnd struct {
	Store string `json:"store"` // see Config.Store
	Point string `json:"point"`
}

// verification records when a generation's newest complete point was last verified by reading it back.
type verification struct {
	Store      string `json:"store"`
	Generation uint64 `json:"generation"`
	AtMs       int64  `json:"at_ms"`
	// Every object up to the number Through was read at least once. The next pass starts rereading at the number Next.
	Through int64 `json:"through,omitempty"`
	Next    int64 `json:"next,omitempty"`
}

// passProgress is the state of an unfinished daily verification. It has read the objects with numbers below Reached.
type passProgress struct {
	Result  verification `json:"result"`
	Reached int64        `json:"reached"`
}

type damage struct {
	Generation uint64 `json:"generation"`
	Number     int    `json:"number"`
	AtMs       int64  `json:"at_ms"`
	// LastMs is the time of the generation's last complete point. If all objects are lost, the warning lasts until that point
	// would have expired.
	LastMs int64  `json:"last_ms,omitempty"`
	Object string `json:"object"` // see archive.ObjectError
	Why    string `json:"why"`
}

func (n *notes) damaged(generation uint64) bool {
	return slices.ContainsFunc(n.Damage, func(d damage) bool { return d.Generation == generation })
}

// addDamage records d, and reports whether the generation was not known to be damaged before.
func (n *notes) addDamage(d damage) bool {
	if n.damaged(d.Generation) {
		return false
	}
	if n.Damage = appendBounded(n.Damage, d, maxDamage); n.Verified.Generation == d.Generation {
		n.Verified = verification{}
	}
	if n.Pass.Result.Generation == d.Generation {
		n.Pass = passProgress{}
	}
	return true
}

func (n *notes) addEnd(e branchEnd) {
	if !slices.Contains(n.Ends, e) {
		n.Ends = appendBounded(n.Ends, e, maxEnds)
	}
}

// isForeign reports whether an object's tag was never in this catalog, which means that another cluster wrote the object.
func (n *notes) isForeign(s format.WriterTag) bool {
	if i := slices.IndexFunc(n.Writers, func(w format.WriterTag) bool { return w.Writer == s.Writer }); i >= 0 {
		return s.Number > n.Writers[i].Number
	}
	return s.Number > n.Evicted
}

// appendBounded returns a copy of list with item appended, and drops the oldest elements beyond limit.
func appendBounded[T any](list []T, item T, limit int) []T {
	return append(slices.Clone(list[max(0, len(list)+1-limit):]), item)
}

// without returns a copy of list without the elements for which drop is true, or nil if none remain.
func without[T any](list []T, drop func(T) bool) []T {
	return append([]T(nil), slices.DeleteFunc(slices.Clone(list), drop)...)
}

// notesCache holds the committed notes and this node's uncommitted edits. It is safe for concurrent use.
type notesCache struct {
	mu        sync.Mutex
	origin    string // the cluster's folder, before any fork
	number    uint64 // of the committed notes
	committed notes
	current   notes
	tag       format.WriterTag // its Number is 0 until the catalog knows the writer
}

func readNotes(stored fsm.BackupNotes) (n notes, err error) {
	if stored.Text != "" {
		if err = json.Unmarshal([]byte(stored.Text), &n); err != nil {
			err = fmt.Errorf("read the catalog's notes of the backup: %w", err)
		}
	}
	return n, err
}

// refresh loads the catalog's notes, keeps uncommitted damage records, and reports whether another node has changed the notes.
func (b *notesCache) refresh(c *Catalog) (changed bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.Origin == b.origin && c.Notes.Number <= b.number {
		return false, nil
	}
	n, err := readNotes(c.Notes)
	if err != nil {
		return false, err
	}
	found := without(b.current.Damage, func(d damage) bool { return b.committed.damaged(d.Generation) || n.Fork != b.current.Fork })
	b.origin, b.number, b.committed, b.current = c.Origin, c.Notes.Number, n, n
	for _, d := range found {
		b.current.addDamage(d)
	}
	return true, nil
}

// read returns the current notes, and the folder that they describe.
func (b *notesCache) read() (notes, string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.current, b.origin + b.current.Fork.Suffix
}

// edit changes the notes, unless the cluster has switched from folder to another one.
func (b *notesCache) edit(folder string, change func(*notes)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if folder == b.origin+b.current.Fork.Suffix {
		change(&b.current)
	}
}

// ownTag returns the tag for the next object.
func (b *notesCache) ownTag() format.WriterTag {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tag.Number == 0 {
		return format.WriterTag{}
	}
	return b.tag
}

// commit writes changed notes to the catalog, with this node as the last writer. If fresh is not nil, it replaces the current
// notes. Only one goroutine may call commit and refresh.
func (b *notesCache) commit(ctx context.Context, cluster Cluster, fresh *notes) error {
	b.mu.Lock()
	n, tag := *cmp.Or(fresh, &b.current), format.WriterTag{Writer: b.tag.Writer, Number: b.number + 1}
	same := b.tag.Number == b.number && b.number > 0 && reflect.DeepEqual(n, b.committed)
	b.mu.Unlock()
	if same {
		return nil
	}
	if n.Writers = without(n.Writers, func(w format.WriterTag) bool { return w.Writer == tag.Writer }); len(n.Writers) >= maxWriters {
		n.Evicted = n.Writers[len(n.Writers)-maxWriters].Number
	}
	n.Writers = appendBounded(n.Writers, tag, maxWriters)
	text, err := json.Marshal(n)
	if err == nil {
		err = cluster.CommitNotes(ctx, fsm.BackupNotes{Number: tag.Number, Text: string(text)})
	}
	if err != nil {
		return fmt.Errorf("commit the backup's notes to the catalog: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if fresh != nil {
		b.current = n
	}
	b.number, b.tag, b.committed = tag.Number, tag, n
	b.current.Writers, b.current.Evicted = n.Writers, n.Evicted
	return nil
}

// mergeDataDirs returns each member's announced data_dir identity, or the one from the notes if it has not announced one.
func mergeDataDirs(noted, announced map[int32]string) map[int32]string {
	dataDirs := make(map[int32]string)
	for id, dataDir := range announced {
		if dataDir = cmp.Or(dataDir, noted[id]); dataDir != "" {
			dataDirs[id] = dataDir
		}
	}
	if maps.Equal(dataDirs, noted) {
		return noted
	}
	return dataDirs
}
