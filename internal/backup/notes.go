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

// The limits of the lists in notes. The oldest go first.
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
	// Places identify the members' data_dirs. If all have changed, this cluster is a clone.
	Places map[int32]string `json:"places,omitempty"`
	// Writers has each uploader's last tag. Forgotten is the number of the last tag that was evicted from the list.
	Writers   []format.WriterTag `json:"writers,omitempty"`
	Forgotten uint64             `json:"forgotten,omitempty"`
	// Ends are the objects whose loss no child would reveal: each chain's last complete restore point, and a new full backup's
	// first.
	Ends     []end        `json:"ends,omitempty"`
	Verified verification `json:"proof,omitzero"`
	Pass     pass         `json:"pass,omitzero"`
	Damage   []damage     `json:"damage,omitempty"`
}

// fork records why a recovered or cloned cluster switched to a new folder.
type fork struct {
	Suffix string `json:"suffix"`
	From   string `json:"from,omitempty"` // the previous folder, unless it was empty
	Why    string `json:"why"`
	AtMs   int64  `json:"at_ms"`
}

type end struct {
	Store string `json:"store"` // see Config.Store
	Point string `json:"point"`
}

// verification is the last time at which a generation's newest complete point was read back.
type verification struct {
	Store      string `json:"store"`
	Generation uint64 `json:"generation"`
	AtMs       int64  `json:"at_ms"`
	// Through is the number up to which every object was read at least once. Rereading continues with the number Next.
	Through int64 `json:"through,omitempty"`
	Next    int64 `json:"next,omitempty"`
}

// pass is an unfinished daily verification. It has read its objects below the number Reached.
type pass struct {
	Result  verification `json:"result"`
	Reached int64        `json:"reached"`
}

type damage struct {
	Generation uint64 `json:"generation"`
	Number     int    `json:"number"`
	AtMs       int64  `json:"at_ms"`
	// LastMs is the time of the generation's last complete point. If all its objects are lost, the warning lasts until then
	// expires.
	LastMs int64  `json:"last_ms,omitempty"`
	Object string `json:"object"` // see archive.ObjectError
	Why    string `json:"why"`
}

func (n *notes) damaged(generation uint64) bool {
	return slices.ContainsFunc(n.Damage, func(d damage) bool { return d.Generation == generation })
}

// addDamage reports whether the damage is new.
func (n *notes) addDamage(d damage) bool {
	if n.damaged(d.Generation) {
		return false
	}
	if n.Damage = with(n.Damage, d, maxDamage); n.Verified.Generation == d.Generation {
		n.Verified = verification{}
	}
	if n.Pass.Result.Generation == d.Generation {
		n.Pass = pass{}
	}
	return true
}

func (n *notes) addEnd(e end) {
	if !slices.Contains(n.Ends, e) {
		n.Ends = with(n.Ends, e, maxEnds)
	}
}

// foreign reports whether another cluster has written an object: its tag was never in this catalog.
func (n *notes) foreign(s format.WriterTag) bool {
	if i := slices.IndexFunc(n.Writers, func(w format.WriterTag) bool { return w.Writer == s.Writer }); i >= 0 {
		return s.Number > n.Writers[i].Number
	}
	return s.Number > n.Forgotten
}

// with returns a new list with one appended, cut to the newest most elements.
func with[T any](list []T, one T, most int) []T {
	return append(slices.Clone(list[max(0, len(list)+1-most):]), one)
}

// without returns a new list, nil if it is empty.
func without[T any](list []T, gone func(T) bool) []T {
	return append([]T(nil), slices.DeleteFunc(slices.Clone(list), gone)...)
}

// notebook holds the committed notes and this node's uncommitted edits. Any goroutine.
type notebook struct {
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

// follow loads the catalog's notes, keeps uncommitted damage records, and reports whether another node has changed the notes.
func (b *notebook) follow(c *Catalog) (moved bool, err error) {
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

// read returns the notes, and the folder that they are about.
func (b *notebook) read() (notes, string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.current, b.origin + b.current.Fork.Suffix
}

// edit changes the notes, unless the cluster has left that folder.
func (b *notebook) edit(folder string, change func(*notes)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if folder == b.origin+b.current.Fork.Suffix {
		change(&b.current)
	}
}

// ownTag returns the tag for the next object.
func (b *notebook) ownTag() format.WriterTag {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tag.Number == 0 {
		return format.WriterTag{}
	}
	return b.tag
}

// commit writes changed notes to the catalog, with this node as the last writer. fresh, if not nil, replaces the current notes.
// Only one goroutine may call commit and follow.
func (b *notebook) commit(ctx context.Context, cluster Cluster, fresh *notes) error {
	b.mu.Lock()
	n, tag := *cmp.Or(fresh, &b.current), format.WriterTag{Writer: b.tag.Writer, Number: b.number + 1}
	same := b.tag.Number == b.number && b.number > 0 && reflect.DeepEqual(n, b.committed)
	b.mu.Unlock()
	if same {
		return nil
	}
	if n.Writers = without(n.Writers, func(w format.WriterTag) bool { return w.Writer == tag.Writer }); len(n.Writers) >= maxWriters {
		n.Forgotten = n.Writers[len(n.Writers)-maxWriters].Number
	}
	n.Writers = with(n.Writers, tag, maxWriters)
	text, err := json.Marshal(n)
	if err == nil {
		err = cluster.Note(ctx, fsm.BackupNotes{Number: tag.Number, Text: string(text)})
	}
	if err != nil {
		return fmt.Errorf("enter the backup's notes in the catalog: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if fresh != nil {
		b.current = n
	}
	b.number, b.tag, b.committed = tag.Number, tag, n
	b.current.Writers, b.current.Forgotten = n.Writers, n.Forgotten
	return nil
}

// knownPlaces identifies the members' data_dirs: as announced, or else as noted.
func knownPlaces(noted, announced map[int32]string) map[int32]string {
	places := make(map[int32]string)
	for id, place := range announced {
		if place = cmp.Or(place, noted[id]); place != "" {
			places[id] = place
		}
	}
	if maps.Equal(places, noted) {
		return noted
	}
	return places
}
