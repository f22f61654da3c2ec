package doctor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/broker"
	"lockstep/internal/node/prescanfile"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

const (
	// readAtOnce is how many logs the doctor reads at the same time, as the node will.
	readAtOnce = 4
	// shortPass is the duration of a pass after which too little is new for another.
	shortPass = time.Second
	showEvery = 200 * time.Millisecond
	// maxRepeats bounds the passes that are made because a topic could not be read.
	maxRepeats = 5
)

// inspected is a broker on which Lockstep manages no topic yet.
type inspected struct {
	brokerLists
	readers *broker.Readers
}

func (inspected) IsBound(broker.TopicInfo) bool { return false }
func (inspected) HadTopic(string) bool          { return false }

func (b inspected) Batches(ctx context.Context, topic string, partition int32, from, to int64, fn func([]byte) error) error {
	return b.readers.Batches(ctx, topic, partition, from, to, fn)
}

// Prescan reads the topics of a broker that serves clients, and returns the result for admin.Client.StorePrescan.
func Prescan(ctx context.Context, bc broker.Config, bars io.Writer) ([]byte, error) {
	own, m := newBrokerLists(bc), new(Move)
	prescan := foreigntopics.NewPrescan(own)
	err := m.read(ctx, bc, own, prescan, bars)
	for _, t := range m.Topics {
		if t.Err != nil {
			err = errors.Join(err, fmt.Errorf("topic %s: %w", t.Name, t.Err))
		}
	}

	if err := errors.Join(err, own.close()); err != nil {
		return nil, err
	}
	return prescan.Encode()
}

// readAndSave continues the last run's reading, and leaves the result to the node, also if it is interrupted. file may be nil.
func (m *Move) readAndSave(ctx context.Context, bc broker.Config, own brokerLists, file *prescanfile.File, bars io.Writer) error {
	prescan := foreigntopics.NewPrescan(own)
	if file == nil {
		return m.read(ctx, bc, own, prescan, bars)
	}

	_ = file.Load(prescan) // a file that is missing or damaged is made again
	readErr := m.read(ctx, bc, own, prescan, bars)

	encoded, err := prescan.Encode()
	if err == nil {
		err = file.Save(encoded)
	}
	m.Unsaved = err
	return readErr
}

// read reads all topics, and then what clients have written meanwhile, for as long as it gains on them.
func (m *Move) read(ctx context.Context, bc broker.Config, own brokerLists, prescan *foreigntopics.Prescan, bars io.Writer) (err error) {
	b := inspected{own, broker.NewReaders(bc, readAtOnce)}
	defer func() { err = errors.Join(err, b.readers.Close()) }()

	var before time.Duration
	repeats := 0
	for what := "reading the topics"; ; what = "reading what was written meanwhile" {
		began := time.Now()
		stop := showProgress(ctx, bars, prescan, what)
		m.Topics, err = readTopics(ctx, b, prescan)
		stop()

		m.Reading = time.Since(began)
		switch {
		case err != nil:
			return err
		case repeats < maxRepeats && slices.ContainsFunc(m.Topics, mayBeReadLater):
			repeats++
			before = 0 // the next pass reads the rest of that topic, so it may well be longer
		case worthAnotherPass(before, m.Reading):
			before = m.Reading
		default:
			return nil
		}
	}
}

// mayBeReadLater reports whether a topic's error may pass, as that of a busy broker or of a topic that is being created.
func mayBeReadLater(t MovedTopic) bool { return t.Err != nil && !broker.IsPermanent(t.Err) }

// worthAnotherPass takes the durations of the last two passes, 0 for none. Passes must get shorter, so they end.
func worthAnotherPass(before, last time.Duration) bool {
	return last > shortPass && (before == 0 || last < before*9/10)
}

func showProgress(ctx context.Context, bars io.Writer, prescan *foreigntopics.Prescan, what string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	bar := progress.Start(bars, "doctor")
	var showing sync.WaitGroup
	showing.Go(func() {
		for watch.Pause(ctx, showEvery) {
			p := prescan.Progress()
			bar.Set(p.Read, p.Expected, what+": "+progress.Bytes(p.Read))
		}
	})

	return func() {
		cancel()
		showing.Wait()
		bar.Done()
	}
}

func readTopics(ctx context.Context, b inspected, prescan *foreigntopics.Prescan) ([]MovedTopic, error) {
	infos, err := b.Topics(ctx)
	if err != nil {
		return nil, err
	}
	infos = slices.DeleteFunc(infos, func(t broker.TopicInfo) bool { return t.Internal })

	bounds, _ := foreigntopics.AllTopics(ctx, b) // only for the time left; a topic's own finding names its error
	prescan.Begin(ctx, bounds)

	scanner, found := foreigntopics.New(0, b, b).Continuing(prescan), make([]MovedTopic, len(infos))
	var all errgroup.Group
	all.SetLimit(readAtOnce)
	for i, info := range infos {
		all.Go(func() error {
			found[i] = inspect(ctx, scanner, info)
			return ctx.Err()
		})
	}
	err = all.Wait()
	return slices.DeleteFunc(found, func(t MovedTopic) bool { return errors.Is(t.Err, broker.ErrNoTopic) }), err // deleted meanwhile
}

func inspect(ctx context.Context, s *foreigntopics.Scanner, info broker.TopicInfo) MovedTopic {
	t := MovedTopic{Name: info.Name, Partitions: int(info.Partitions)}
	content, err := s.Inspect(ctx, info.Name)
	if err != nil {
		t.Err = err
		return t
	}

	t.Config, t.Problem, t.Transactions, t.Open = content.Config, content.Problem, content.Transactions, content.Open != ""
	t.Cause = content.Cause
	t.Bytes, t.Batches, t.Fillers = content.Bytes, content.Batches, content.Fillers
	return t
}
