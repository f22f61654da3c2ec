package controller

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/rebuild"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/saved"
	"lockstep/internal/sys/advice"
)

// rebuildsAtOnce limits the concurrent attempts. A large topic takes hours, and other topics should not have to wait for it.
const rebuildsAtOnce = 8

// maxTotalPause limits the sum of the pauses between attempts. Beyond it, the peers' verification is too old to justify a
// deletion.
const maxTotalPause = time.Hour

// rebuildJob is the state that successive attempts for one topic share. The running attempt owns since, totalPause and search.
// rebuildLoop owns the other fields.
type rebuildJob struct {
	since      time.Time     // when the peers were first asked to verify; zero: not yet
	totalPause time.Duration // the sum of the pauses between attempts after that time
	search     saved.Unfinished

	options rebuild.Options    // of the newest attempt
	stop    context.CancelFunc // ends the attempt under way; nil: there is none
	asked   bool               // a request came since the newest attempt began, and must not wait for its pause
	retryAt time.Time
	pause   time.Duration
}

// startOver makes the next attempt repeat the verification and the search for records to save.
func (j *rebuildJob) startOver() {
	j.since = time.Time{}
	j.totalPause = 0
	j.search.Close()
}

// sinceForDeletion returns the time since which the peers must have verified their replicas. It resets this time if the rebuild
// was blocked for long, for example by a broker that was down for days. The reset happens only right before the deletion, so that
// peers do not keep rereading their replicas for a rebuild that stays blocked.
func (j *rebuildJob) sinceForDeletion() time.Time {
	if j.totalPause > maxTotalPause {
		j.since = time.Now()
		j.totalPause = 0
	}
	return j.since
}

type attempt struct {
	d   apply.Damage
	err error
}

// rebuildJobs is the state of rebuildLoop.
type rebuildJobs struct {
	byTopic map[uint64]*rebuildJob
	running int
	done    chan attempt
}

// rebuildLoop starts the attempts. Each runs in its own goroutine, because it may take long, and the loop must keep
// releasing locks.
func (r *rebuilder) rebuildLoop(ctx context.Context) {
	jobs := &rebuildJobs{byTopic: make(map[uint64]*rebuildJob), done: make(chan attempt, rebuildsAtOnce)}
	defer jobs.close()

	for tick := time.Tick(rebuildEvery); ; {
		select {
		case <-tick:
		case <-r.rebuilds.wake:
			for _, j := range jobs.byTopic {
				j.asked = true
				j.pause = 0
			}
		case end := <-jobs.done:
			jobs.running--
			r.noteAttempt(end, jobs.byTopic[end.d.Topic])
		case <-ctx.Done():
			return
		}

		damaged := r.localDamage(r.applier.Damaged())
		jobs.keepOnly(damaged)
		r.releaseLocks(ctx, damaged)
		for _, d := range damaged {
			r.startIfDue(ctx, d, jobs)
		}
	}
}

// keepOnly ends the jobs of topics that are no longer damaged. releaseLocks frees their locks.
func (jobs *rebuildJobs) keepOnly(damaged []apply.Damage) {
	for topic, j := range jobs.byTopic {
		switch {
		case slices.ContainsFunc(damaged, func(d apply.Damage) bool { return d.Topic == topic }):
		case j.stop != nil:
			j.stop()
		default:
			j.search.Close()
			delete(jobs.byTopic, topic)
		}
	}
}

// close waits for the attempts, whose context has ended.
func (jobs *rebuildJobs) close() {
	for range jobs.running {
		<-jobs.done
	}
	for _, j := range jobs.byTopic {
		j.search.Close()
	}
}

func (r *rebuilder) startIfDue(ctx context.Context, d apply.Damage, jobs *rebuildJobs) {
	if r.node.IsAlone() && !d.Begun {
		r.noteAcknowledged(d)
		r.awaitRequest(d, "the cluster has no other broker"+advice.Next+advice.Readopt(d.Name))
		return
	}
	o, requested := r.rebuilds.request(d.Topic)
	if (!r.cfg.AutoRebuild || d.Conflict != "") && !requested && !d.Begun {
		r.awaitRequest(d, cmp.Or(d.Conflict, whyManual(d)))
		return
	}

	j := jobs.byTopic[d.Topic]
	if j == nil {
		j = new(rebuildJob)
		jobs.byTopic[d.Topic] = j
	}
	if j.stop != nil && o.Force && !j.options.Force && !d.Begun {
		j.stop() // it has no time limit, and may wait for a peer that is no longer needed
	}

	due := j.asked || !time.Now().Before(j.retryAt)
	if !due || j.stop != nil || jobs.running == rebuildsAtOnce || ctx.Err() != nil {
		return
	}

	// An operator may make the request days later, so the replicas must be verified again.
	if o.Requested != j.options.Requested || o.Force != j.options.Force {
		j.startOver()
	}

	ctx, cancel := context.WithCancel(ctx)
	j.options = o
	j.stop = cancel
	j.asked = false
	jobs.running++
	go func() {
		defer cancel()
		jobs.done <- attempt{d, r.rebuild(ctx, d, o, j)}
	}()
}

// noteAcknowledged stores what lockstep rebuild must know in a cluster of one, even if the node restarts before it is run.
func (r *rebuilder) noteAcknowledged(d apply.Damage) {
	for _, p := range d.Partitions {
		tp := fsm.TP{Topic: p.TopicID, Partition: p.Partition}
		g := r.view.GroupOf(tp.Topic, tp.Partition)
		if g == nil {
			continue
		}
		term := g.Leading.Get()
		if term == nil {
			continue
		}
		if err := r.applier.NoteAcknowledged(tp, term.Required[tp]); err != nil {
			r.log.Debug("cannot store how far a quarantined partition was acknowledged", "partition", tp, "error", err)
		}
	}
}

// awaitRequest shows that a topic waits for lockstep rebuild.
func (r *rebuilder) awaitRequest(d apply.Damage, why string) {
	if r.rebuilds.set(d.Topic, d.Name, announce.StageRequest, why) {
		r.log.Warn("a topic with quarantined partitions is waiting for `lockstep rebuild`", "topic", d.Name, "quarantined", len(d.Partitions))
	}
}

// whyManual explains why a rebuild waits for an operator, and names the command to run. A topic that the broker held before it
// joined the cluster needs more than a plain rebuild.
func whyManual(d apply.Damage) string {
	next := advice.Rebuild(d.Name)
	for _, p := range d.Partitions {
		next = cmp.Or(repair.StepOf(p.Reason), next)
	}
	return "recovery.rebuild is manual" + advice.Next + next
}

// noteAttempt stores the outcome of an attempt and the time of the next one.
func (r *rebuilder) noteAttempt(end attempt, j *rebuildJob) {
	j.stop = nil

	switch {
	case end.err == nil:
		j.startOver()
		j.retryAt = time.Time{}
		j.pause = 0

		r.rebuilds.mu.Lock()
		delete(r.rebuilds.requested, end.d.Topic)
		r.rebuilds.mu.Unlock()
		r.rebuilds.set(end.d.Topic, end.d.Name, announce.StageCopying, "")
	case errors.Is(end.err, saved.ErrNeedsOperator):
		j.startOver()
		j.retryAt = time.Now().Add(operatorPause)
	default:
		j.pause = min(max(2*j.pause, minRebuildPause), maxRebuildPause)
		j.retryAt = time.Now().Add(j.pause)
		j.totalPause += j.pause
		r.log.Debug("a rebuild is not done yet", "topic", end.d.Name, "reason", end.err, "again-in", j.pause)
	}
}
