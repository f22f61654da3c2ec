package foreigntopics

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/sys/progress"
)

// Sizes reports how large a broker's logs are on disk (broker.Admin).
type Sizes interface {
	TopicSizes(ctx context.Context) (map[string]int64, error)
	LogSizes(ctx context.Context, topic string, partitions int32) (map[int32]int64, error)
}

// Prescan records what scans have read of a broker's logs, so that the next scan reads only what is new. lockstep doctor fills it
// while the broker still serves clients. The node continues from it during the migration, while clients wait. Any goroutine may
// call its methods.
type Prescan struct {
	sizes Sizes
	read  atomic.Int64 // bytes of batches, of all scans

	mu     sync.Mutex
	topics map[string]*scannedTopic // by name
	lastID uint64
	pass   pass
}

// scannedTopic is a topic of a Prescan. Hashes depend on the catalog's topic id, so that is chosen before the first read.
type scannedTopic struct {
	ID   uint64                `json:"id"`
	UUID [16]byte              `json:"uuid"`
	Logs map[int32]*scannedLog `json:"logs"`
}

// pass is one scan of all topics.
type pass struct {
	began            time.Time
	before, expected int64 // bytes
}

// NewPrescan returns an empty Prescan.
func NewPrescan(sizes Sizes) *Prescan {
	return &Prescan{sizes: sizes, topics: make(map[string]*scannedTopic)}
}

// TopicID returns the catalog's topic id under which a scan of the topic continues the last one.
func (p *Prescan) TopicID(name string) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.topics[name] == nil {
		p.lastID++
		p.topics[name] = &scannedTopic{ID: p.lastID, Logs: make(map[int32]*scannedLog)}
	}
	return p.topics[name].ID
}

// Forget drops what was read of a topic. It then gets another topic id.
func (p *Prescan) Forget(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.topics, name)
}

// Clear forgets all topics.
func (p *Prescan) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.topics)
}

// logs returns what was read of a topic under that id. It returns nil if scans under that id are not kept.
func (p *Prescan) logs(info broker.TopicInfo, id uint64) map[int32]*scannedLog {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.topics[info.Name]
	if t == nil || t.ID != id {
		return nil
	}

	if t.UUID != info.UUID { // it was deleted and created again
		t.UUID = info.UUID
		clear(t.Logs)
	}
	return maps.Clone(t.Logs)
}

// keep stores the positions that the scans of a topic's partitions have reached, including scans that failed partway.
func (p *Prescan) keep(info broker.TopicInfo, id uint64, read []*partitionScan) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.topics[info.Name]
	if t == nil || t.ID != id || t.UUID != info.UUID {
		return
	}

	for n, r := range read {
		switch {
		case r == nil:
		case len(r.trail.Marks) == 0 || r.sameID:
			delete(t.Logs, int32(n))
		default:
			t.Logs[int32(n)] = r.scanned(leaderEpoch(info, int32(n)))
		}
	}
}

// Begin starts to measure the Progress of a scan of these topics.
func (p *Prescan) Begin(ctx context.Context, topics []ForeignTopic) {
	sizes, _ := p.sizes.TopicSizes(ctx) // without them the time left is not known

	p.mu.Lock()
	defer p.mu.Unlock()
	p.pass = pass{began: time.Now(), before: p.read.Load()}
	for _, t := range topics {
		p.pass.expected += int64(float64(sizes[t.Name]) * p.topics[t.Name].unread(t.Partitions))
	}
}

// unread returns the share of the offsets that no scan has read.
func (t *scannedTopic) unread(partitions []ForeignPartition) float64 {
	if t == nil {
		return 1
	}

	var all, unread int64
	for n, p := range partitions {
		from := p.Start
		if l := t.Logs[int32(n)]; l != nil {
			from = max(from, l.Marks[len(l.Marks)-1].Base)
		}
		all += p.End - p.Start
		unread += max(0, p.End-from)
	}
	return float64(unread) / float64(max(1, all))
}

// Progress is how far a scan of all topics has come, in bytes.
type Progress struct {
	Read     int64
	Expected int64 // an estimate; 0 if the broker reports no sizes
	Took     time.Duration
}

// Left estimates the time that is left, 0 if it is not known.
func (p Progress) Left() time.Duration {
	left, _ := progress.Left(p.Took, float64(p.Read), float64(p.Expected-p.Read))
	return left
}

// Progress returns the progress since Begin.
func (p *Prescan) Progress() Progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Progress{Read: p.read.Load() - p.pass.before, Expected: p.pass.expected, Took: time.Since(p.pass.began)}
}

// BytesRead returns the size of all batches that scans have read.
func (p *Prescan) BytesRead() int64 { return p.read.Load() }
