// Package diskspace watches the free space of a node's disks. Three equal disks fill at the same moment, and
// a broker whose disk is full dies. So producers are refused before that, and operators are told a day ahead.
package diskspace

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/watch"
)

const (
	// WarnAhead is how long before the reserve is reached status warns.
	WarnAhead = 24 * time.Hour

	measureEvery = time.Second
	// nearEvery is the pause while the room falls near the reserve. Producers fill that of a small disk within seconds.
	nearEvery    = 100 * time.Millisecond
	fallingBytes = 1 << 20
	nearBytes    = 1 << 30
	// askTimeout bounds a request to the broker. Its last response counts for staleAfter.
	askTimeout = 5 * time.Second
	staleAfter = time.Minute

	largestTopics = 3
)

// ErrBrokerDown is the error of Config.BrokerDisks while the broker is not up.
var ErrBrokerDown = errors.New("the broker is down")

// Disk is a file system.
type Disk struct{ Free, Total int64 }

// Report is what a node announces.
type Report struct {
	// Room is the free space of its fullest disk, less what its broker still lacks.
	Room    int64 `json:"room_bytes"`
	Reserve int64 `json:"reserve_bytes"`
	Low     bool  `json:"low,omitempty"`
	// FullIn is the time until the reserve is reached, in seconds; 0 if that is not in sight.
	FullIn float64 `json:"full_in_seconds,omitempty"`
	// InDataDir says that this is about data_dir, on a disk that has no topics.
	InDataDir bool `json:"in_data_dir,omitempty"`
	// BrokerUnknown says that only data_dir is watched.
	BrokerUnknown bool `json:"broker_unknown,omitempty"`
	// Spare is what the broker's disks have above their reserves together, less what it still lacks. It is nil
	// if they are not known.
	Spare *int64 `json:"spare_bytes,omitempty"`
	// CopiesWait says that a restore, a refill or a rebuild waits at the reserve.
	CopiesWait bool `json:"copies_wait,omitempty"`
	// Largest are only there while copies wait, the node is low, or it will be within WarnAhead.
	Largest []TopicSize `json:"largest_topics,omitempty"`
}

// Soon reports whether the reserve will be reached within WarnAhead.
func (r *Report) Soon() bool { return r.FullIn > 0 && r.FullIn < WarnAhead.Seconds() }

func (r *Report) namesLargest() bool { return (r.Low || r.Soon() || r.CopiesWait) && !r.InDataDir }

// BrokerSpare returns Spare, also of an older build, which reports only its fullest disk.
func (r *Report) BrokerSpare() (bytes int64, known bool) {
	if r.Spare != nil {
		return *r.Spare, true
	}
	return max(0, r.Room-r.Reserve), !r.InDataDir && !r.BrokerUnknown
}

// TopicSize is what a topic takes on the broker.
type TopicSize struct {
	Topic string `json:"topic"`
	Bytes int64  `json:"bytes"`
}

// Config are the settings of a Guard.
type Config struct {
	// Reserve returns how much of a disk of that size must stay free. DataDirReserve is for one without topics.
	Reserve, DataDirReserve func(total int64) int64

	DataDir string
	LogDirs []string // of the broker, for one that does not report its disks
	// BrokerDisks returns none if the broker does not report its disks.
	BrokerDisks func(context.Context) ([]Disk, error)
	TopicSizes  func(context.Context) (map[string]int64, error)
	// Lacked is what the broker has yet to get.
	Lacked func() int64
	Logger hclog.Logger

	stat func(dir string) (Disk, error)
}

// Guard measures the free space. The leaders act on what all nodes announce.
type Guard struct {
	cfg    Config
	report atomic.Pointer[Report]
	budget budget
	stop   func()

	// These belong to the goroutine.
	ofBroker    []Disk
	respondedAt time.Time
	brokerDown  bool
	sizedAt     time.Time
	fellAt      time.Time
	trend       trend
}

// New returns a Guard that knows nothing until Open.
func New(cfg Config) *Guard {
	if cfg.stat == nil {
		cfg.stat = Stat
	}
	g := &Guard{cfg: cfg, stop: func() {}}
	g.budget.spare.Set(unmeasured)
	return g
}

// Open starts to measure.
func (g *Guard) Open() {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for watch.Pause(ctx, g.measure(ctx)) {
		}
	})
	g.stop = func() {
		cancel()
		wg.Wait()
	}
}

// Close returns when the goroutine has ended.
func (g *Guard) Close() { g.stop() }

// Report returns nil while no free space is known. Any goroutine.
func (g *Guard) Report() *Report { return g.report.Load() }

// measure returns when to measure again.
func (g *Guard) measure(ctx context.Context) time.Duration {
	r, was := &Report{CopiesWait: g.budget.wait(0) > 0}, cmp.Or(g.Report(), new(Report))
	free, known := g.fullest(ctx, r)
	if !known {
		g.report.Store(nil)
		return measureEvery
	}
	r.Low = r.Room < r.Reserve || was.Low && r.Room < r.Reserve+r.Reserve/4
	if rate := g.trend.shrinks(time.Now(), free-r.Reserve); rate > 0 && !r.Low {
		r.FullIn = max(1, float64(r.Room-r.Reserve)/rate)
	}
	if r.namesLargest() {
		r.Largest = was.Largest
	}
	g.report.Store(r)
	switch {
	case r.Low && !was.Low:
		g.cfg.Logger.Warn("the disk is low on space; producers are refused while half of the brokers are", "room", r.Room, "reserve", r.Reserve, "next", "lockstep status")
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

// fullest reports on the disk that is nearest to its reserve, and returns its free space. It gives copies their budget.
func (g *Guard) fullest(ctx context.Context, r *Report) (free int64, known bool) {
	note := func(d Disk, lacked, reserve int64, inDataDir bool) {
		if room := max(0, d.Free-lacked); !known || room-reserve < r.Room-r.Reserve {
			r.Room, r.Reserve, r.InDataDir, free, known = room, reserve, inDataDir, d.Free, true
		}
	}
	began := time.Now()
	disks, lacked := g.brokerDisks(ctx), g.cfg.Lacked()
	own, err := g.cfg.stat(g.cfg.DataDir)
	if r.BrokerUnknown = len(disks) == 0; r.BrokerUnknown && err == nil { // the broker may share it
		disks = []Disk{own}
	}
	least, together := int64(unlimited), int64(0)
	for i, d := range disks {
		reserve := g.cfg.Reserve(d.Total)
		if note(d, lacked, reserve, false); reserve > 0 {
			least = min(least, d.Free-reserve) // what the broker lacks may wait behind a copy, so it does not count
		}
		if !slices.Contains(disks[:i], d) { // directories may share a disk
			together += max(0, d.Free-reserve)
		}
	}
	if !r.BrokerUnknown {
		r.Spare = new(max(0, together-lacked))
	} else if g.brokerDown {
		least = unmeasured
	}
	g.budget.measured(began, least)
	if err == nil { // the Raft logs have those bytes already
		note(own, 0, g.cfg.DataDirReserve(own.Total), !slices.ContainsFunc(disks, func(d Disk) bool { return d.Total == own.Total }))
	}
	return free, known
}

func (g *Guard) brokerDisks(ctx context.Context) (disks []Disk) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	told, err := g.cfg.BrokerDisks(ctx)
	if g.brokerDown = errors.Is(err, ErrBrokerDown); err == nil {
		g.ofBroker, g.respondedAt = told, time.Now()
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

// addLargest comes after the report, because the broker needs long to size many partitions.
func (g *Guard) addLargest(ctx context.Context, r Report) {
	if !r.namesLargest() || r.Largest != nil && time.Since(g.sizedAt) < staleAfter {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	sizes, _ := g.cfg.TopicSizes(ctx) // the warning stands without them
	g.sizedAt, r.Largest = time.Now(), []TopicSize{}
	for _, name := range slices.SortedFunc(maps.Keys(sizes), func(a, b string) int { return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b)) }) {
		if len(r.Largest) < largestTopics && sizes[name] > 0 {
			r.Largest = append(r.Largest, TopicSize{name, sizes[name]})
		}
	}
	g.report.Store(&r)
}

// Stat returns the file system of a directory, as a user without privileges has it.
func Stat(dir string) (Disk, error) {
	var fs syscall.Statfs_t
	err := syscall.Statfs(dir, &fs)
	unit := uint64(fs.Bsize)
	if err == nil && fs.Blocks == 0 { // some file systems have no size
		err = errors.ErrUnsupported
	}
	return Disk{int64(fs.Bavail * unit), int64(fs.Blocks * unit)}, err
}
