package adopt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
)

// PrescanFile holds what was read of the broker's logs before its restart (prescanfile.File).
type PrescanFile interface {
	Load(into *foreigntopics.Prescan) error
	Save(encoded []byte) error
	Remove() error
}

// progressEvery is how often a takeover logs how far it has read.
const progressEvery = 5 * time.Second

// StorePrescan keeps what another machine has read of the broker's logs, for the takeover. Any goroutine.
func (a *Adopter) StorePrescan(encoded []byte) error {
	t := a.cfg.TakeOver
	if t == nil || t.Prescan == nil {
		return errors.New("this node is not migrating a broker: topics.adopt is not all")
	}
	if err := foreigntopics.NewPrescan(nil).Decode(encoded); err != nil {
		return fmt.Errorf("this is not what lockstep doctor of this release writes: %w", err)
	}
	return t.PrescanFile.Save(encoded)
}

// loadPrescan never fails: the file only saves time.
func (a *Adopter) loadPrescan() {
	t := a.cfg.TakeOver
	if t.Prescan == nil {
		return
	}

	switch err := t.PrescanFile.Load(t.Prescan); {
	case errors.Is(err, fs.ErrNotExist):
		a.log.Info("lockstep doctor has not read the topics before the restart; clients wait while every record is read")
	case err != nil:
		a.log.Warn("cannot use what lockstep doctor has read; clients wait while every record is read", "error", err)
	}
}

// dropPrescan returns how many bytes the takeover has read.
func (a *Adopter) dropPrescan() int64 {
	t := a.cfg.TakeOver
	if t.Prescan == nil {
		return 0
	}

	t.Prescan.Clear()
	if err := t.PrescanFile.Remove(); err != nil { // a container mounts it read-only
		a.log.Debug("what lockstep doctor has read is not removed", "error", err)
	}
	return t.Prescan.BytesRead()
}

// reservation asks for the topic id under which a takeover continues to read a topic. again says that this id was in the way.
func (a *Adopter) reservation(p *adoptPlan, again bool) fsm.ReserveTopic {
	r := fsm.ReserveTopic{Name: p.request.Topic}
	prescan := p.request.prescan
	if prescan == nil {
		return r
	}

	if again || len(p.copies) > 1 { // hashes of two brokers are comparable only from the same log start
		prescan.Forget(r.Name)
	}
	r.Topic = prescan.TopicID(r.Name)
	return r
}

// logProgress returns when ctx ends.
func (a *Adopter) logProgress(ctx context.Context) {
	for watch.Pause(ctx, progressEvery) {
		a.log.Info("taking over from the broker; clients wait", "progress", a.takeOverProgress())
	}
}

// takeOverProgress says what the takeover does, and how long it will still read.
func (a *Adopter) takeOverProgress() string {
	step := a.progress.Get()
	prescan := a.cfg.TakeOver.Prescan
	if prescan == nil {
		return step
	}

	p := prescan.Progress()
	if p.Left() == 0 {
		return step
	}
	return fmt.Sprintf("%s (%s of %s, %s)", step, progress.Bytes(p.Read), progress.Bytes(p.Expected), progress.TimeLeft(p.Left().Seconds()))
}
