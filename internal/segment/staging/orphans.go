package staging

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
)

// orphansLock is the lock name of registerOrphans. No topic can have this name.
const orphansLock = "/orphans"

// registerOrphans finds staged files without a manifest, as after the loss of data_dir, and registers them for sweep to discard.
func (a *Area) registerOrphans(ctx context.Context) error {
	unlock, err := a.lock(ctx, orphansLock)
	if err != nil {
		return err
	}
	defer unlock()
	return a.registerOrphansLocked(ctx)
}

// registerOrphansOnce is registerOrphans, unless that has succeeded before. Thousands of new topics may wait for the first scan.
func (a *Area) registerOrphansOnce(ctx context.Context) error {
	if a.orphansScanned.Load() {
		return nil
	}
	unlock, err := a.lock(ctx, orphansLock)
	if err != nil {
		return err
	}
	defer unlock()
	if a.orphansScanned.Load() {
		return nil
	}
	return a.registerOrphansLocked(ctx)
}

func (a *Area) registerOrphansLocked(ctx context.Context) (err error) {
	var reported []broker.LogDir
	if len(a.cfg.LogDirs) == 0 {
		if _, err = a.checkRelease(ctx); err == nil {
			reported, err = a.cfg.Broker.LogDirs(ctx, broker.ScratchTopic, 0)
		}
		if err != nil && !errors.Is(unusableIfPermanent(err), ErrUnusable) {
			return err
		}
		a.guard.SetDirs(a.candidateDirs(reported))
	}

	orphans := make(map[string]manifest)
	for _, dir := range a.candidateDirs(reported) {
		if err := a.addOrphansIn(ctx, dir, orphans); err != nil {
			return err
		}
	}
	for _, n := range orphans {
		a.add(n, true).invalidate(ErrLost)
	}
	a.orphansScanned.Store(true)
	return nil
}

func (a *Area) addOrphansIn(ctx context.Context, dir string, orphans map[string]manifest) error {
	staged, _ := listStagedFiles(dir) // the self-test reports an unreadable directory
	for _, t := range a.topicsWhere(func(*Topic) bool { return true }) {
		delete(staged, t.id)
	}
	if len(staged) == 0 {
		return nil
	}

	// If broker.log_dirs is wrong, the files may belong to another node.
	isBrokerDir, err := a.belongsToBroker(ctx, dir)
	if err != nil || !isBrokerDir {
		return err
	}

	for id := range staged {
		n := orphans[id]
		n.ID = id
		n.Key.Owner = id
		n.Sealed = true
		n.Layout.Dirs = append(n.Layout.Dirs, logDir{Path: dir})
		name, err := os.ReadFile(filepath.Join(dir, id))
		if err == nil && len(name) > 0 { // folders are created only after the tag is durable
			n.Key.Name = string(name)
		}
		orphans[id] = n
	}
	return nil
}

// belongsToBroker reports whether a directory has the folder of one of the broker's topics.
func (a *Area) belongsToBroker(ctx context.Context, dir string) (bool, error) {
	entries, _ := os.ReadDir(dir) // an unreadable directory is not treated as the broker's
	for _, e := range entries {
		dash := strings.LastIndexByte(e.Name(), '-')
		id, err := segment.TopicID(filepath.Join(dir, e.Name()))
		if dash <= 0 || err != nil || id == [16]byte{} {
			continue
		}

		info, err := a.cfg.Broker.Topic(ctx, e.Name()[:dash])
		_, responded := errors.AsType[*broker.CodeError](err)
		switch {
		case err == nil && info.UUID == id:
			return true, nil
		case err != nil && !responded && !errors.Is(err, broker.ErrNoTopic):
			return false, err
		}
	}
	return false, nil
}

// sweep discards the files that no caller knows of.
func (a *Area) sweep(ctx context.Context) error {
	err := a.registerOrphans(ctx)
	for _, t := range a.topicsWhere((*Topic).ownedByArea) {
		err = errors.Join(err, a.Discard(t.key))
	}
	return err
}
