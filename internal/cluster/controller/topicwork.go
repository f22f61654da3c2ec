package controller

import (
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

const (
	// topicWorkers is how many topics are opened, configured or closed at once. Their commands share Raft entries.
	topicWorkers = 256
	// maxRoundBytes ends a round early, because the voters get all its changes in one call.
	maxRoundBytes = 2 << 20
	// reportWaitAfter is how long a change may wait for its confirmations before the leader reports it.
	reportWaitAfter = 5 * time.Second
)

// topicWork has the unfinished topic changes that this node knows as the catalog's leader.
type topicWork struct {
	wg    sync.WaitGroup
	ended chan struct{} // a round has completed a change; capacity 1

	mu      sync.Mutex // guards the fields below, and those of each pendingChange
	claimed map[uint64]struct{}
	changes map[changeKey]*pendingChange
}

// changeKey tells the changes of one topic apart.
type changeKey struct {
	topic, revision uint64
	partitions      int
	deleting        bool
}

func keyOf(t *fsm.CatalogTopic) changeKey {
	return changeKey{t.ID, t.Revision, len(t.Groups), t.State == fsm.TopicDeleting}
}

type pendingChange struct {
	topic        *fsm.CatalogTopic
	claimedAt    time.Time // of the newest attempt
	waitingSince time.Time // the start of the first unconfirmed attempt in a row
	waitsFor     []int32   // the voters that did not confirm the newest attempt, if it was not confirmed
	reported     bool
	ends         []int64 // of a deleted topic's partitions, as far as its groups have reported them
}

// claim forgets all changes but those of the pending topics, and claims as many of these topics as there are free workers. The
// changes take turns, so those that cannot complete do not block the others.
func (w *topicWork) claim(pending []*fsm.CatalogTopic) (claimed []*fsm.CatalogTopic) {
	w.mu.Lock()
	defer w.mu.Unlock()

	known := w.changes
	queue := make([]*pendingChange, len(pending))
	w.changes = make(map[changeKey]*pendingChange, len(pending))
	for i, t := range pending {
		queue[i] = known[keyOf(t)]
		if queue[i] == nil {
			queue[i] = new(pendingChange)
		}
		w.changes[keyOf(t)] = queue[i]
		queue[i].topic = t
	}
	slices.SortStableFunc(queue, func(a, b *pendingChange) int { return a.claimedAt.Compare(b.claimedAt) })

	bytes := 0
	for _, change := range queue {
		if len(w.claimed) >= topicWorkers || bytes >= maxRoundBytes {
			break
		}
		if _, busy := w.claimed[change.topic.ID]; !busy {
			claimed = append(claimed, change.topic)
			w.claimed[change.topic.ID] = struct{}{}
			change.claimedAt = time.Now()
			bytes += changeBytes(change.topic)
		}
	}
	return claimed
}

// changeBytes estimates the parts of a topicChange that can be large.
func changeBytes(t *fsm.CatalogTopic) int {
	bytes := len("10,") * len(t.Groups)
	for name, value := range t.Config {
		bytes += len(name) + len(value)
	}
	return bytes
}

func (w *topicWork) release(id uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.claimed, id)
}

// noteWait records the voters for which a claimed topic's change waits, which are none if it is confirmed. It logs one warning for
// a long wait.
func (w *topicWork) noteWait(t *fsm.CatalogTopic, voters []int32, log hclog.Logger) {
	w.mu.Lock()
	defer w.mu.Unlock()

	change := w.changes[keyOf(t)]
	if change == nil || change.claimedAt.IsZero() { // it was forgotten during the attempt
		return
	}
	if change.waitsFor == nil {
		change.waitingSince = change.claimedAt
		change.reported = false
	}
	change.waitsFor = voters

	if voters != nil && !change.reported && time.Since(change.waitingSince) >= reportWaitAfter {
		change.reported = true
		log.Warn("a topic change is waiting for a majority of the voters to confirm it", "topic", t.Name, "state", t.State,
			"next", "run lockstep status, start the nodes that are down, and resolve any divergence")
	}
}

// WaitingChangeFindings reports the topic changes that the voters do not confirm. Any goroutine may call it.
func (c *Controller) WaitingChangeFindings() []finding.Finding {
	c.topics.mu.Lock()
	defer c.topics.mu.Unlock()

	var first *pendingChange
	waiting := 0
	for _, change := range c.topics.changes {
		if change.reported && change.waitsFor != nil {
			waiting++
			if first == nil || change.topic.ID < first.topic.ID {
				first = change
			}
		}
	}
	if first == nil {
		return nil
	}

	f := finding.New(finding.TopicChangeWaits, "%s topic %s waits for a confirmation from %s", describeChange(first.topic), first.topic.Name,
		status.NodeList(first.waitsFor))
	if waiting > 1 {
		f.What += " (" + strconv.Itoa(waiting) + " topic changes are waiting)"
	}
	return []finding.Finding{f}
}

func describeChange(t *fsm.CatalogTopic) string {
	switch {
	case t.State == fsm.TopicDeleting:
		return "the deletion of"
	case t.Opened == 0:
		return "the creation of"
	}
	return "a change of"
}
