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
	maxWriters         = 16
	maxExpectedObjects = 16
	maxDamage          = 8
)

// notes are the backup's bookkeeping. They are replicated in the catalog, so they survive a change of uploader. After the cluster is
// cloned, the notes of the two clusters diverge, so each can recognise the other's objects. Slices and maps are replaced, never modified.
type notes struct {
	Fork           fork  `json:"fork,omitzero"`
	RecoveryNumber int16 `json:"recovery,omitempty"` // the cluster's count of recoveries when it last used the folder
	// DataDirs identifies the members' data_dirs. If all have changed, this cluster is a clone.
	DataDirs map[int32]string `json:"places,omitempty"`
	// Each object has a tag that names its uploader and the version of the notes that this uploader last committed. Writers has
	// each uploader's newest tag. EvictedNumber is the NotesNumber of the last tag that was evicted from Writers.
	Writers       []format.WriterTag `json:"writers,omitempty"`
	EvictedNumber uint64             `json:"forgotten,omitempty"`
	// Each object names its parent, so a listing reveals a lost object unless that is the last of its chain. ExpectedObjects
	// closes this gap: it has the last complete point of each chain, or the first object while a full copy is unfinished.
	ExpectedObjects  []expectedObject `json:"ends,omitempty"`
	LastVerification verification     `json:"proof,omitzero"`
	DailyPass        passProgress     `json:"pass,omitzero"`
	Damage           []damage         `json:"damage,omitempty"`
}

// fork records why a recovered or cloned cluster switched to a new folder.
type fork struct {
	Suffix         string `json:"suffix"`
	PreviousFolder string `json:"from,omitempty"` // "" if that folder was empty
	Reason         string `json:"why"`
	AtMs           int64  `json:"at_ms"`
}

type expectedObject struct {
	StoreID string `json:"store"` // see Config.StoreID
	Point   string `json:"point"`
}

// verification records when a generation's newest complete point was last verified by reading it back.
type verification struct {
	StoreID      string `json:"store"`
	GenerationID uint64 `json:"generation"`
	AtMs         int64  `json:"at_ms"`
	// Every object up to LastNumber was read at least once. The next pass begins its rereading of such objects at RereadNumber.
	LastNumber   int64 `json:"through,omitempty"`
	RereadNumber int64 `json:"next,omitempty"`
}

// passProgress is the state of an unfinished daily verification. It continues with the object that has the number ResumeNumber.
type passProgress struct {
	Result       verification `json:"result"`
	ResumeNumber int64        `json:"reached"`
}

type damage struct {
	GenerationID     uint64 `json:"generation"`
	GenerationNumber int    `json:"number"`
	AtMs             int64  `json:"at_ms"`
	// LastCompleteMs is the time of the generation's last complete point. Even if the store has lost the whole generation, this
	// record stays, and status warns of the damage, until that point would have expired.
	LastCompleteMs int64  `json:"last_ms,omitempty"`
	Object         string `json:"object"` // see archive.ObjectError
	Reason         string `json:"why"`
}

func (n *notes) isDamaged(generation uint64) bool {
	return slices.ContainsFunc(n.Damage, func(d damage) bool { return d.GenerationID == generation })
}

// addDamage records d, and reports whether the generation was not known to be damaged before.
func (n *notes) addDamage(d damage) bool {
	if n.isDamaged(d.GenerationID) {
		return false
	}
	n.Damage = appendBounded(n.Damage, d, maxDamage)
	if n.LastVerification.GenerationID == d.GenerationID {
		n.LastVerification = verification{}
	}
	if n.DailyPass.Result.GenerationID == d.GenerationID {
		n.DailyPass = passProgress{}
	}
	return true
}

func (n *notes) addExpected(e expectedObject) {
	if !slices.Contains(n.ExpectedObjects, e) {
		n.ExpectedObjects = appendBounded(n.ExpectedObjects, e, maxExpectedObjects)
	}
}

// isFromOtherCluster reports whether an object's tag is newer than any that its uploader can have committed to this catalog.
func (n *notes) isFromOtherCluster(tag format.WriterTag) bool {
	if i := slices.IndexFunc(n.Writers, func(w format.WriterTag) bool { return w.UploaderID == tag.UploaderID }); i >= 0 {
		return tag.NotesNumber > n.Writers[i].NotesNumber
	}
	return tag.NotesNumber > n.EvictedNumber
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
	number    uint64 // the version of the committed notes
	committed notes
	current   notes
	tag       format.WriterTag // this uploader's tag; its NotesNumber is 0 until the uploader's first commit
}

func readNotes(stored fsm.BackupNotes) (n notes, err error) {
	if stored.Text != "" {
		if err = json.Unmarshal([]byte(stored.Text), &n); err != nil {
			err = fmt.Errorf("read the backup's metadata from the catalog: %w", err)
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
	uncommitted := without(b.current.Damage, func(d damage) bool { return b.committed.isDamaged(d.GenerationID) || n.Fork != b.current.Fork })
	b.origin = c.Origin
	b.number = c.Notes.Number
	b.committed = n
	b.current = n
	for _, d := range uncommitted {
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

// nextTag returns the tag for the next object. It is zero before the first commit, because the catalog would not know the tag.
func (b *notesCache) nextTag() format.WriterTag {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.tag.NotesNumber == 0 {
		return format.WriterTag{}
	}
	return b.tag
}

// commit writes the notes to the catalog with a new tag for this uploader, unless they are unchanged since its last commit. If
// replacement is not nil, it replaces the current notes. Only one goroutine may call commit and refresh.
func (b *notesCache) commit(ctx context.Context, cluster Cluster, replacement *notes) error {
	b.mu.Lock()
	n := *cmp.Or(replacement, &b.current)
	tag := format.WriterTag{UploaderID: b.tag.UploaderID, NotesNumber: b.number + 1}
	same := b.tag.NotesNumber == b.number && b.number > 0 && reflect.DeepEqual(n, b.committed)
	b.mu.Unlock()
	if same {
		return nil
	}
	n.Writers = without(n.Writers, func(w format.WriterTag) bool { return w.UploaderID == tag.UploaderID })
	if len(n.Writers) >= maxWriters {
		n.EvictedNumber = n.Writers[len(n.Writers)-maxWriters].NotesNumber
	}
	n.Writers = appendBounded(n.Writers, tag, maxWriters)
	text, err := json.Marshal(n)
	if err == nil {
		err = cluster.CommitNotes(ctx, fsm.BackupNotes{Number: tag.NotesNumber, Text: string(text)})
	}
	if err != nil {
		return fmt.Errorf("commit the backup's metadata to the catalog: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if replacement != nil {
		b.current = n
	}
	b.number = tag.NotesNumber
	b.tag = tag
	b.committed = n
	b.current.Writers = n.Writers
	b.current.EvictedNumber = n.EvictedNumber
	return nil
}

// mergeDataDirs returns each member's announced data_dir identity, or the one from the notes if it has not announced one.
func mergeDataDirs(recorded, announced map[int32]string) map[int32]string {
	dataDirs := make(map[int32]string)
	for id, dataDir := range announced {
		if dataDir = cmp.Or(dataDir, recorded[id]); dataDir != "" {
			dataDirs[id] = dataDir
		}
	}
	if maps.Equal(dataDirs, recorded) {
		return recorded
	}
	return dataDirs
}
