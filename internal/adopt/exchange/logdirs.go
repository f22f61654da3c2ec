package exchange

import (
	"context"
	"fmt"
	"strings"

	"lockstep/internal/broker"
	"lockstep/internal/replica/apply/brokerdisk"
)

// checkLogDirs warns if broker.log_dirs is set and may not hold the new broker's logs. Topic ids tell those from the old
// broker's.
func (e *Exchange) checkLogDirs(ctx context.Context) (warnings []string) {
	if len(e.cfg.LogDirs) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	finding := "nothing shows that it holds the new broker's logs"
	for _, t := range e.cfg.Bound(notedTopics) {
		info, err := e.cfg.Broker.Topic(ctx, t.Name)
		if err != nil || info.UUID == [16]byte{} {
			continue
		}
		finding = ""
		if !holds(e.cfg.LogDirs, t.Name, info) {
			finding = "the new broker's logs of topic " + t.Name + " are not found there"
			break
		}
	}
	if finding == "" {
		return nil
	}
	return []string{fmt.Sprintf("broker.log_dirs is %s, and %s: the node flushes and watches those directories, so name the new broker's, and restart the node",
		strings.Join(e.cfg.LogDirs, ", "), finding)}
}

// holds reports whether each partition of a topic is in one of the directories.
func holds(paths []string, topic string, info broker.TopicInfo) bool {
	for p := range info.Partitions {
		var dirs []broker.LogDir
		for _, path := range paths {
			dirs = append(dirs, broker.LogDir{Path: path, Partitions: []int32{p}})
		}
		if brokerdisk.PathsHere(dirs, topic, info.UUID) == nil {
			return false
		}
	}
	return true
}
