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
	// parallelReads is how many logs the doctor reads at the same time, as the node will.
	parallelReads = 4
	// If a pass takes at most shortPass, clients have written too little meanwhile to justify another pass.
	shortPass        = time.Second
	progressInterval = 200 * time.Millisecond
	// maxRetries bounds the passes that are made because a topic could not be read.
	maxRetries = 5
)

// unmanagedBroker is a broker on which Lockstep manages no topic yet.
type unmanagedBroker struct {
	brokerClients
	readers *broker.Readers
}

func (unmanagedBroker) IsBound(broker.TopicInfo) bool { return false }
func (unmanagedBroker) HadTopic(string) bool          { return false }

func (b unmanagedBroker) Batches(ctx context.Context, topic string, partition int32, from, to int64, fn func([]byte) error) error {
	return b.readers.Batches(ctx, topic, partition, from, to, fn)
}

// Prescan reads a broker's topics in advance, while it serves clients, and returns the result for admin.Client.StorePrescan.
func Prescan(ctx context.Context, bc broker.Config, w io.Writer) ([]byte, error) {
	local := newBrokerClients(bc)
	m := new(Migration)
	prescan := foreigntopics.NewPrescan(local)
	err := m.scan(ctx, bc, local, prescan, w)
	for _, t := range m.Topics {
		if t.Err != nil {
			err = errors.Join(err, fmt.Errorf("topic %s: %w", t.Name, t.Err))
		}
	}

	if err := errors.Join(err, local.close()); err != nil {
		return nil, err
	}
	return prescan.Encode()
}

// scanAndSave continues the scan that file holds, and saves the result for the node even if it is interrupted. file may be nil.
func (m *Migration) scanAndSave(ctx context.Context, bc broker.Config, local brokerClients, file *prescanfile.File, w io.Writer) error {
	prescan := foreigntopics.NewPrescan(local)
	if file == nil {
		return m.scan(ctx, bc, local, prescan, w)
	}

	_ = file.Load(prescan) // if the file is missing or damaged, the scan starts from the beginning
	readErr := m.scan(ctx, bc, local, prescan, w)

	encoded, err := prescan.Encode()
	if err == nil {
		err = file.Save(encoded)
	}
	m.SaveErr = err
	return readErr
}

// scan reads all topics. It then repeatedly reads what clients have written meanwhile, for as long as the passes get shorter.
func (m *Migration) scan(ctx context.Context, bc broker.Config, local brokerClients, prescan *foreigntopics.Prescan, w io.Writer) (err error) {
	b := unmanagedBroker{local, broker.NewReaders(bc, parallelReads)}
	defer func() { err = errors.Join(err, b.readers.Close()) }()

	var previous time.Duration
	retries := 0
	for what := "reading the topics"; ; what = "reading what was written meanwhile" {
		began := time.Now()
		stop := showProgress(ctx, w, prescan, what)
		m.Topics, err = readTopics(ctx, b, prescan)
		stop()

		m.LastPassTime = time.Since(began)
		switch {
		case err != nil:
			return err
		case retries < maxRetries && slices.ContainsFunc(m.Topics, hasRetriableError):
			retries++
			previous = 0 // the next pass reads the rest of that topic, so it may take longer
		case worthAnotherPass(previous, m.LastPassTime):
			previous = m.LastPassTime
		default:
			return nil
		}
	}
}

// hasRetriableError reports whether a topic's error may be temporary, for example because the topic is being created.
func hasRetriableError(t ScannedTopic) bool { return t.Err != nil && !broker.IsPermanent(t.Err) }

// worthAnotherPass reports whether the scan should go on. Each pass must be 10 % shorter than the one before, so that the scan ends.
func worthAnotherPass(previous, last time.Duration) bool {
	return last > shortPass && (previous == 0 || last < previous*9/10)
}

func showProgress(ctx context.Context, w io.Writer, prescan *foreigntopics.Prescan, what string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	bar := progress.Start(w, "doctor")
	var showing sync.WaitGroup
	showing.Go(func() {
		for watch.Pause(ctx, progressInterval) {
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

func readTopics(ctx context.Context, b unmanagedBroker, prescan *foreigntopics.Prescan) ([]ScannedTopic, error) {
	infos, err := b.Topics(ctx)
	if err != nil {
		return nil, err
	}
	infos = slices.DeleteFunc(infos, func(t broker.TopicInfo) bool { return t.Internal })

	bounds, _ := foreigntopics.AllTopics(ctx, b) // only used to estimate the time left; inspect reports errors
	prescan.Begin(ctx, bounds)

	scanner := foreigntopics.New(0, b, b).Continuing(prescan)
	found := make([]ScannedTopic, len(infos))
	var all errgroup.Group
	all.SetLimit(parallelReads)
	for i, info := range infos {
		all.Go(func() error {
			found[i] = inspect(ctx, scanner, info)
			return ctx.Err()
		})
	}
	err = all.Wait()
	return slices.DeleteFunc(found, func(t ScannedTopic) bool { return errors.Is(t.Err, broker.ErrNoTopic) }), err // deleted meanwhile
}

func inspect(ctx context.Context, s *foreigntopics.Scanner, info broker.TopicInfo) ScannedTopic {
	t := ScannedTopic{Name: info.Name, Partitions: int(info.Partitions)}
	content, err := s.Inspect(ctx, info.Name)
	if err != nil {
		t.Err = err
		return t
	}

	t.Config = content.Config
	t.Problem = content.Problem
	t.HadTransactions = content.Transactions
	t.HasOpenTransaction = content.Open != ""
	t.Cause = content.Cause
	t.Bytes = content.Bytes
	t.Batches = content.Batches
	t.Fillers = content.Fillers
	return t
}
