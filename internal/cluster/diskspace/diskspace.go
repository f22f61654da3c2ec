// Package diskspace monitors the free space of a node's disks, both its data directory's and its broker's.
//
// All replicas receive the same records, so disks of equal size fill at the same moment, and a broker with a full disk crashes. To
// prevent that, each node reports its free space to its peers, and Raft leaders reject writes when it falls to disk.reserve. Status
// warns a day before the reserve is expected to be reached.
package diskspace

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

const (
	// WarnAhead is how long before the reserve is reached status warns.
	WarnAhead = 24 * time.Hour

	measureEvery = time.Second
	// nearEvery is the faster interval while free space falls near the reserve. A small disk can fill within seconds.
	nearEvery    = 100 * time.Millisecond
	fallingBytes = 1 << 20
	nearBytes    = 1 << 30
	// askTimeout bounds a request to the broker. The last response is cached for staleAfter.
	askTimeout = 5 * time.Second
	staleAfter = time.Minute

	largestTopics = 3

	// NoLimit is the spare space of a disk that has no reserve. Callers may add to it.
	NoLimit = math.MaxInt64 / 2
)

// ErrBrokerDown is the error of Config.BrokerDisks while the broker is not up.
var ErrBrokerDown = errors.New("the broker is down")

// Disk is a file system.
type Disk struct{ Free, Total int64 }

// Report is the disk usage that a node sends to its peers.
type Report struct {
	// Room is the free space of the fullest disk, minus the committed bytes that the broker has yet to store.
	Room    int64 `json:"room_bytes"`
	Reserve int64 `json:"reserve_bytes"` // the space that must stay free
	Low     bool  `json:"low,omitempty"` // true if the reserve is reached
	// FullIn is the estimated time until the reserve is reached. It is absent if free space is not shrinking.
	FullIn float64 `json:"full_in_seconds,omitempty"`
	// InDataDir is true if the fullest disk is that of data_dir, and holds no topics.
	InDataDir bool `json:"in_data_dir,omitempty"`
	// BrokerUnknown is true if the broker's disks are unknown, so that only data_dir is monitored.
	BrokerUnknown bool `json:"broker_unknown,omitempty"`
	// Spare is the free space of all the broker's disks above their reserves, minus the bytes that the broker has yet to store. It is
	// absent if the disks are unknown.
	Spare *int64 `json:"spare_bytes,omitempty"`
	// CopiesWait is true while a restore or a copy waits for free space.
	CopiesWait bool `json:"copies_wait,omitempty"`
	// Largest is the list of the largest topics. It is present while space is low or soon will be, or while copies wait.
	//
	// WarnAhead says how soon.
	Largest []TopicSize `json:"largest_topics,omitempty"`
}

// Soon reports whether the reserve will be reached within WarnAhead.
func (r *Report) Soon() bool { return r.FullIn > 0 && r.FullIn < WarnAhead.Seconds() }

func (r *Report) namesLargest() bool { return (r.Low || r.Soon() || r.CopiesWait) && !r.InDataDir }

// TopicSize is a topic's size on the broker.
type TopicSize struct {
	Topic string `json:"topic"` // the topic's name
	Bytes int64  `json:"bytes"` // the topic's size
}

// Config are the settings of a Guard.
type Config struct {
	// Reserve returns how much of a broker's disk of that size must stay free. DataDirReserve does so for the disk of data_dir.
	Reserve, DataDirReserve func(total int64) int64

	DataDir string
	LogDirs []string // the broker's log.dirs; used if it does not report its disks
	// BrokerDisks returns none if the broker does not report its disks.
	BrokerDisks func(context.Context) ([]Disk, error)
	TopicSizes  func(context.Context) (map[string]int64, error)
	// PendingBytes returns the committed bytes that the broker has yet to store.
	PendingBytes func() int64
	Logger       hclog.Logger

	stat func(dir string) (Disk, error)
}

// Guard measures the local free space. Raft leaders reject writes based on all nodes' reports.
type Guard struct {
	cfg        Config
	report     atomic.Pointer[Report]
	budget     budget
	knownDisks atomic.Pointer[[]Disk] // the broker's disks; empty while they are unknown

	// The measuring goroutine owns the fields below.
	ofBroker    []Disk
	respondedAt time.Time
	brokerDown  bool
	sizedAt     time.Time
	fellAt      time.Time
	trend       trend
}

// New returns a Guard that knows nothing until Run.
func New(cfg Config) *Guard {
	if cfg.stat == nil {
		cfg.stat = Stat
	}
	g := &Guard{cfg: cfg}
	g.budget.spare.Set(unmeasured)
	g.knownDisks.Store(new([]Disk))
	return g
}

// Run measures until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	for watch.Pause(ctx, g.measure(ctx)) {
	}
}

// Report returns nil while no free space is known. Any goroutine.
func (g *Guard) Report() *Report { return g.report.Load() }

// BackupReserves is how many times disk.reserve a backup directory leaves free. Producers are refused at the reserve itself.
const BackupReserves = 2

// DataDirSpare returns how much can be written to data_dir now, before its disk is low on space. Any goroutine.
func (g *Guard) DataDirSpare() int64 { return g.spare(g.cfg.DataDir, 1) }

// BackupSpare returns how much a backup may write to a directory now. Any goroutine.
func (g *Guard) BackupSpare(dir string) int64 { return g.spare(dir, BackupReserves) }

// spare returns the free space above some times the reserve. A disk that is known to hold neither topics nor data_dir has none.
func (g *Guard) spare(dir string, reserves int64) int64 {
	d, err := g.cfg.stat(dir)
	if err != nil {
		return NoLimit // the file system has no known size, and so no reserve
	}
	if g.mayHoldTopics(d) {
		return d.Free - reserves*g.cfg.Reserve(d.Total)
	}
	if own, err := g.cfg.stat(g.cfg.DataDir); err == nil && own.Total == d.Total {
		return d.Free - reserves*g.cfg.DataDirReserve(d.Total)
	}
	return NoLimit
}

// mayHoldTopics returns false only if the broker is known not to use a disk. Disks are told apart by their size.
func (g *Guard) mayHoldTopics(d Disk) bool {
	known := *g.knownDisks.Load()
	return len(known) == 0 || slices.ContainsFunc(known, func(k Disk) bool { return k.Total == d.Total })
}

// measure updates the report, and returns the delay until the next measurement.
func (g *Guard) measure(ctx context.Context) time.Duration {
	r := &Report{CopiesWait: g.budget.wait(0) > 0}
	was := cmp.Or(g.Report(), new(Report))
	free, known := g.fullest(ctx, r)
	if !known {
		g.report.Store(nil)
		return measureEvery
	}
	r.Low = r.Room < r.Reserve || was.Low && r.Room < r.Reserve+r.Reserve/4
	if rate := g.trend.shrinkRate(time.Now(), free-r.Reserve); rate > 0 && !r.Low {
		r.FullIn = max(1, float64(r.Room-r.Reserve)/rate)
	}
	if r.namesLargest() {
		r.Largest = was.Largest
	}
	g.report.Store(r)
	switch {
	case r.Low && !was.Low:
		g.cfg.Logger.Warn("the disk is low on space; producers are refused while at least half of the brokers are low on space", "room", r.Room, "reserve", r.Reserve, "next", "lockstep status")
	case was.Low && !r.Low:
		g.cfg.Logger.Info("the disk has room again", "room", r.Room)
	}
	g.addLargest(ctx, *r)
	if was.Room-r.Room > fallingBytes {
		g.fellAt = time.Now()
	}
	if g.budget.spare.Get() == unmeasured || !r.Low && r.Reserve > 0 && r.Room-r.Reserve < nearBytes && time.Since(g.fellAt) < staleAfter {
		return nearEvery
	}
	return measureEvery
}

// fullest fills r for the disk nearest to its reserve, and returns its free space. It also updates the copy budget.
func (g *Guard) fullest(ctx context.Context, r *Report) (free int64, known bool) {
	note := func(d Disk, pending, reserve int64, inDataDir bool) {
		if room := max(0, d.Free-pending); !known || room-reserve < r.Room-r.Reserve {
			r.Room = room
			r.Reserve = reserve
			r.InDataDir = inDataDir
			free = d.Free
			known = true
		}
	}
	began := time.Now()
	disks := g.brokerDisks(ctx)
	pending := g.cfg.PendingBytes()
	g.knownDisks.Store(new(disks))
	own, err := g.cfg.stat(g.cfg.DataDir)
	r.BrokerUnknown = len(disks) == 0
	if r.BrokerUnknown && err == nil { // assume that the broker shares data_dir's disk
		disks = []Disk{own}
	}
	least := int64(unlimited)
	together := int64(0)
	for i, d := range disks {
		reserve := g.cfg.Reserve(d.Total)
		note(d, pending, reserve, false)
		if reserve > 0 {
			least = min(least, d.Free-reserve) // pending bytes are not subtracted: they may be queued behind a copy
		}
		if !slices.Contains(disks[:i], d) { // directories may share a disk
			together += max(0, d.Free-reserve)
		}
	}
	if !r.BrokerUnknown {
		r.Spare = new(max(0, together-pending))
	} else if g.brokerDown {
		least = unmeasured
	}
	g.budget.measured(began, least)
	if err == nil { // no pending bytes here: the Raft logs already hold them
		note(own, 0, g.cfg.DataDirReserve(own.Total), !g.mayHoldTopics(own))
	}
	return free, known
}

func (g *Guard) brokerDisks(ctx context.Context) (disks []Disk) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	told, err := g.cfg.BrokerDisks(ctx)
	g.brokerDown = errors.Is(err, ErrBrokerDown)
	if err == nil {
		g.ofBroker = told
		g.respondedAt = time.Now()
	}
	if len(g.ofBroker) > 0 && time.Since(g.respondedAt) < staleAfter {
		return g.ofBroker
	}
	for _, dir := range g.cfg.LogDirs {
		if d, err := g.cfg.stat(dir); err == nil {
			disks = append(disks, d)
		}
	}
	return disks
}

// addLargest adds the largest topics after the report is published, because sizing many partitions is slow.
func (g *Guard) addLargest(ctx context.Context, r Report) {
	if !r.namesLargest() || r.Largest != nil && time.Since(g.sizedAt) < staleAfter {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	sizes, _ := g.cfg.TopicSizes(ctx) // best effort: the warning is useful without sizes
	g.sizedAt = time.Now()
	r.Largest = []TopicSize{}
	for _, name := range slices.SortedFunc(maps.Keys(sizes), func(a, b string) int { return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b)) }) {
		if len(r.Largest) < largestTopics && sizes[name] > 0 && name != kafkawire.ScratchTopic {
			r.Largest = append(r.Largest, TopicSize{name, sizes[name]})
		}
	}
	g.report.Store(&r)
}

// Stat returns the size of a directory's file system, and the space available to an unprivileged user.
func Stat(dir string) (Disk, error) {
	var fs syscall.Statfs_t
	err := syscall.Statfs(dir, &fs)
	unit := uint64(fs.Bsize)
	if err == nil && fs.Blocks == 0 { // some file systems have no size
		err = errors.ErrUnsupported
	}
	return Disk{int64(fs.Bavail * unit), int64(fs.Blocks * unit)}, err
}
