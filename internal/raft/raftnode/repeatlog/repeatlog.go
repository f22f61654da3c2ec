// Package repeatlog limits the log lines that hashicorp/raft repeats, for example while a node has no quorum. A line is logged the
// first time, and then periodically with the number of repetitions.
package repeatlog

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

const (
	// repeatInterval is how often a repeated line is logged again, with its count.
	repeatInterval = 30 * time.Second
	// maxRepeatLines bounds the different lines that one Raft group remembers.
	maxRepeatLines = 128
)

// roleChanges are the lines with which Raft ends an election. They are always logged, and reset every count: a
// line after them is a new event, even with the same text.
var roleChanges = []string{"entering follower state", "entering leader state"}

// Logger is the logger of one group's Raft instance. A node without a majority starts an election several times a second, and
// Raft reports each. Logger logs a line the first time, and then once in repeatInterval with "repeated", the number of
// occurrences since it was last written. Lines are the same only if all their values are, so peers and terms stay apart. At level
// debug every line is logged.
//
// It has no timer: a count that is due is written with the next line of any kind, or by Flush.
type Logger struct {
	hclog.Logger
	now func() time.Time

	mu    sync.Mutex
	lines []*repeatedLine // in the order of their first appearance
}

type repeatedLine struct {
	key    string
	level  hclog.Level
	msg    string
	args   []any
	logged time.Time // when it was last written
	count  int       // occurrences since then
}

// New returns a Logger that writes to log.
func New(log hclog.Logger) *Logger { return &Logger{Logger: log, now: time.Now} }

// Info logs or counts a line.
func (l *Logger) Info(msg string, args ...any) { l.Log(hclog.Info, msg, args...) }

// Warn logs or counts a line.
func (l *Logger) Warn(msg string, args ...any) { l.Log(hclog.Warn, msg, args...) }

// Error logs or counts a line. Raft also reports an error if it is asked for a snapshot before it has applied an entry. That is
// no fault, so it is logged at level debug.
func (l *Logger) Error(msg string, args ...any) {
	if slices.Contains(args, any(raft.ErrNothingNewToSnapshot)) {
		l.Debug(msg, args...)
		return
	}
	l.Log(hclog.Error, msg, args...)
}

// Log logs or counts a line.
func (l *Logger) Log(level hclog.Level, msg string, args ...any) {
	if l.IsDebug() || slices.Contains(roleChanges, msg) {
		l.Flush()
		l.Logger.Log(level, msg, args...)
		return
	}
	args = frozenArgs(args)
	key := fmt.Sprintln(level, msg, args)
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	l.reportDueLocked(now)
	if i := slices.IndexFunc(l.lines, func(r *repeatedLine) bool { return r.key == key }); i >= 0 {
		l.lines[i].count++
		return
	}
	if len(l.lines) == maxRepeatLines {
		l.reportLocked(l.lines[0])
		l.lines = slices.Delete(l.lines, 0, 1)
	}
	l.lines = append(l.lines, &repeatedLine{key: key, level: level, msg: msg, args: args, logged: now})
	l.Logger.Log(level, msg, args...)
}

// Flush writes all counts and forgets the lines.
func (l *Logger) Flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.lines {
		l.reportLocked(r)
	}
	l.lines = nil
}

// reportDueLocked writes the counts that are due, and forgets the lines that were not repeated.
func (l *Logger) reportDueLocked(now time.Time) {
	l.lines = slices.DeleteFunc(l.lines, func(r *repeatedLine) bool {
		return r.count == 0 && now.Sub(r.logged) >= repeatInterval
	})
	for _, r := range l.lines {
		if now.Sub(r.logged) >= repeatInterval {
			l.reportLocked(r)
			r.logged = now
		}
	}
}

// reportLocked logs a count under the original message, so that log filters match both.
func (l *Logger) reportLocked(r *repeatedLine) {
	if r.count > 0 {
		l.Logger.Log(r.level, r.msg, append(slices.Clip(r.args), "repeated", r.count)...)
		r.count = 0
	}
}

// frozenArgs replaces Stringers with their text, because some (such as *raft.Raft) print state that changes later.
func frozenArgs(args []any) []any {
	args = slices.Clone(args)
	for i, a := range args {
		if _, ok := a.(fmt.Stringer); ok {
			args[i] = fmt.Sprint(a)
		}
	}
	return args
}
