// Package check checks a history against Lockstep's guarantees: what clients saw of a
// cluster, and what its brokers hold. It reads the rows in the order in which they were
// written, and does not know how they were produced. So a history has the same verdict in
// a unit test, after a chaos run and later from its file.
package check

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"time"
)

// Kind is the kind of a row.
type Kind string

// Rows of producers. A producer and its counter identify a record. Send is written before
// the request, and the outcome after the response, so the order of rows is a real-time
// order.
const (
	Send Kind = "send" // an attempt that the harness controls
	OK   Kind = "ok"   // acknowledged at Offset
	Fail Kind = "fail" // definitely not written
	Info Kind = "info" // the outcome is unknown, or may change later
)

// Rows of readers.
const (
	Assign Kind = "assign" // consumer By begins to read a partition at Offset (-1: anywhere)
	Poll   Kind = "poll"   // consumer By got a record
	Ask    Kind = "ask"    // By is about to ask for the end offset
	End    Kind = "end"    // By got Offset as the end of the partition
	Resume Kind = "resume" // the process that serves By resumes after a suspension
	Watch  Kind = "watch"  // node By reported the high watermark Offset; By differs for each process
	Stored Kind = "stored" // the broker of node Node holds a record, read directly at the end
	Read   Kind = "read"   // the broker of node Node was read from its start to its end, Offset
	Expect Kind = "expect" // consumer By must have read the partition to its end
)

// Rows of topics from which records leave. A topic is one from its first Alter row on. Each
// of its records is sent once, as a batch of its own. The leader may merge those.
const (
	Alter   Kind = "alter"   // change number Seq to Settings is about to be requested
	Altered Kind = "altered" // it is acknowledged
	Unsure  Kind = "unsure"  // it ended otherwise, and may have been made
	Delete  Kind = "delete"  // DeleteRecords below Offset is about to be requested
	Deleted Kind = "deleted" // it is acknowledged
	Look    Kind = "look"    // By is about to ask; it is another reader for each connection
	Start   Kind = "start"   // the API Text told By the log start Offset; Leading: on the leader
	Seen    Kind = "seen"    // By got a record, which it had not got at this offset before
	Scan    Kind = "scan"    // By read node Node's copy from Offset on: Reading
	Due     Kind = "due"     // what is beyond the retention now must be gone in the end
)

// Counted says that node Node has shown the value Offset for the counter Text of Raft group Seq.
const Counted Kind = "counted"

// Rows of faults.
const (
	Fault  Kind = "fault"  // a fault of kind Text begins and lasts Lasts
	Landed Kind = "landed" // fault number Seq had its effect
	Leader Kind = "leader" // a group has another leader: Node

	Backup  Kind = "backup"  // the broker of node Node is copied; it was told to stop Lasts ago
	Restore Kind = "restore" // that copy takes the place of its data, and the Raft log has gone on
)

// Event is one row. The kind determines which fields it uses.
type Event struct {
	At        time.Duration `json:"t"` // since the run began
	Kind      Kind          `json:"k"`
	By        string        `json:"by,omitempty"`
	Topic     string        `json:"topic,omitempty"`
	Partition int32         `json:"p,omitempty"`
	Producer  string        `json:"c,omitempty"`
	Seq       int           `json:"s,omitempty"`
	Offset    int64         `json:"o,omitempty"`
	Node      int           `json:"n,omitempty"`
	Idem      bool          `json:"idem,omitempty"`   // the producer is idempotent
	Leading   bool          `json:"lead,omitempty"`   // the fault hits a leader, so another node must take over
	Lasts     time.Duration `json:"lasts,omitempty"`  // of a fault
	Text      string        `json:"text,omitempty"`   // a foreign value, or a fault's kind
	Broken    bool          `json:"broken,omitempty"` // the value is not a payload of this run
	Key       string        `json:"key,omitempty"`
	Tombstone bool          `json:"tombstone,omitempty"`
	Bytes     int           `json:"bytes,omitempty"`   // of the record's batch, as it was sent
	Current   bool          `json:"current,omitempty"` // the response must know of all deletions before the Look
	Settings  *Settings     `json:"settings,omitempty"`
	Reading   *Reading      `json:"reading,omitempty"`
	Delivery  *Delivery     `json:"delivery,omitempty"`
}

// Log writes rows to a file and passes them to a checker in the same order. Any goroutine
// may call its methods.
type Log struct {
	mu      sync.Mutex
	began   time.Time
	w       *bufio.Writer
	enc     *json.Encoder
	checker *Checker
	err     error
}

// NewLog begins a history. Only the log may use the checker until the last row.
func NewLog(w io.Writer, c *Checker) *Log {
	b := bufio.NewWriterSize(w, 1<<16)
	return &Log{began: time.Now(), w: b, enc: json.NewEncoder(b), checker: c}
}

// Add writes one row with the current time.
func (l *Log) Add(e Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e.At = time.Since(l.began)
	l.err = errors.Join(l.err, l.enc.Encode(e))
	l.checker.Add(e)
}

// Now returns the time of a row that is written now.
func (l *Log) Now() time.Duration { return time.Since(l.began) }

// Consult calls f with the checker, between two rows.
func (l *Log) Consult(f func(*Checker)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.checker)
}

// Flush writes buffered rows. It returns the first error of any write.
func (l *Log) Flush() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = errors.Join(l.err, l.w.Flush())
	return l.err
}
