package staging

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/broker"
	"lockstep/internal/segment"
	"lockstep/internal/sys/watch"
)

// How long to wait for work that the broker does shortly after its response.
const (
	topicIDWait = 10 * time.Second // to write a new partition's topic id, which may queue behind flushes
	renameWait  = time.Second      // to rename a deleted partition's folder
)

// maxNewFolderAge is the age at which a folder without a topic id is assumed to belong to another broker.
const maxNewFolderAge = 5 * time.Minute

var errNoTopicID = errors.New("the broker has not written the topic id yet")

// logDir is a directory that is confirmed to be one of the broker's log directories.
type logDir struct {
	Path       string `json:"path"`      // as this node sees it
	BrokerPath string `json:"on_broker"` // as the broker sees it
	Access     access `json:"access"`
}

// layout records the log directory of each partition of a topic.
type layout struct {
	Dirs         []logDir `json:"dirs"`
	Partitions   []int    `json:"partitions"` // for each partition, an index into Dirs
	MultipleDirs bool     `json:"several"`    // the broker has more than one log directory
}

func (l layout) dirOf(partition int32) logDir { return l.Dirs[l.Partitions[partition]] }

// covers reports whether l has all directories of another layout.
func (l layout) covers(other layout) bool {
	return !slices.ContainsFunc(other.Dirs, func(d logDir) bool { return !slices.Contains(l.Dirs, d) })
}

// locate finds a topic's folders. They are identified by topic id, because paths may differ between containers.
func (a *Area) locate(ctx context.Context, info broker.TopicInfo) (layout, error) {
	l, err := a.findFolders(ctx, info)
	if !errors.Is(err, ErrUnusable) {
		return l, err
	}

	// The failure says nothing about the directories if the broker is down, is still opening its logs, or has lost the topic.
	if _, _, err := a.cfg.Broker.LogEnds(ctx, info.Name, info.Partitions); err != nil {
		return l, err
	}
	current, askErr := a.cfg.Broker.Topic(ctx, info.Name)
	if askErr != nil {
		return l, askErr
	}
	if current.UUID != info.UUID {
		return l, fmt.Errorf("the broker's topic %s was replaced", info.Name)
	}
	return a.findFolders(ctx, info) // the broker may have just finished opening the logs
}

func (a *Area) findFolders(ctx context.Context, info broker.TopicInfo) (layout, error) {
	reported, err := a.cfg.Broker.LogDirs(ctx, info.Name, info.Partitions)
	if err != nil {
		return layout{}, unusableIfPermanent(err)
	}

	l := layout{Partitions: slices.Repeat([]int{-1}, int(info.Partitions)), MultipleDirs: len(reported) > 1}
	candidates := a.candidateDirs(reported)
	for _, r := range reported {
		if len(r.Partitions) == 0 {
			continue
		}
		dir, err := findLogDir(ctx, candidates, r, info)
		if err != nil {
			return layout{}, err
		}

		for _, p := range r.Partitions {
			if p >= 0 && p < info.Partitions {
				l.Partitions[p] = len(l.Dirs)
			}
		}
		l.Dirs = append(l.Dirs, dir)
	}

	if slices.Contains(l.Partitions, -1) {
		return layout{}, checkFailed("the broker does not say in which log directories its partitions are: allow this node Describe on the cluster")
	}
	return l, nil
}

// unusableIfPermanent converts a broker error that a retry would not fix into ErrUnusable.
func unusableIfPermanent(err error) error {
	if broker.IsPermanent(err) || broker.HasCode(err, kerr.KafkaStorageError) {
		return checkFailed("%v", err)
	}
	return err
}

// candidateDirs returns the paths at which this node may see the broker's log directories.
func (a *Area) candidateDirs(reported []broker.LogDir) (paths []string) {
	if len(a.cfg.LogDirs) > 0 {
		return segment.LogDirsAt(a.cfg.LogDirs)
	}

	for _, r := range reported {
		paths = append(paths, r.Path)
	}
	return paths
}

func findLogDir(ctx context.Context, candidates []string, r broker.LogDir, info broker.TopicInfo) (logDir, error) {
	notFound := checkFailed("the broker's log directory %s is not at %s: set broker.log_dirs to where this node sees it",
		r.Path, strings.Join(candidates, ", "))
	for _, path := range candidates {
		folder := segment.Folder(path, info.Name, slices.Min(r.Partitions))
		var id [16]byte
		var err error
		poll(ctx, topicIDWait, func() bool {
			id, err = segment.TopicID(folder)
			return !errors.Is(err, fs.ErrNotExist) || !isNew(folder)
		})

		switch {
		case id == info.UUID && id != [16]byte{}:
			access, err := accessOf(folder)
			return logDir{Path: path, BrokerPath: r.Path, Access: access}, err
		case errors.Is(err, fs.ErrPermission):
			notFound = checkFailed("this node may not read the broker's folders in %s: add its user to the broker's group", path)
		case errors.Is(err, fs.ErrNotExist) && isNew(folder):
			notFound = fmt.Errorf("%s: %w", folder, errNoTopicID)
		}
	}
	return logDir{}, notFound
}

func isNew(folder string) bool {
	info, err := os.Stat(folder)
	return err == nil && time.Since(info.ModTime()) < maxNewFolderAge
}

// poll reports whether a condition became true within limit. It polls because a broker does not announce changes to its files.
func poll(ctx context.Context, limit time.Duration, done func() bool) bool {
	deadline := time.Now().Add(limit)
	for range watch.Retries(ctx, time.Millisecond, 50*time.Millisecond) {
		if done() {
			return true
		}
		if time.Now().After(deadline) {
			break
		}
	}
	return false
}
