// Package examine tests, on a scratch topic, how a broker treats producers, reads and transactions.
package examine

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// An Examiner writes to ScratchTopic. Concurrent examiners use different partitions.
const (
	ByNode            = int32(0)
	ByDoctor          = int32(1)
	scratchPartitions = 2
)

// scratchProducer is below the appliers' producer ids and above the ids that brokers assign.
const scratchProducer = int64(1)<<61 - 1

const (
	// examineTimeout bounds one examination. A broker that has just started may need
	// seconds to create a topic.
	examineTimeout = 20 * time.Second
	// maxLost examinations in a row may end with a lost connection or UNKNOWN_SERVER_ERROR. After that, the broker is assumed
	// not to support idempotent producers.
	maxLost = 3
)

// Examiner finds out how to append to a broker. One goroutine uses it.
type Examiner struct {
	cfg       broker.Config
	partition int32
	last      *broker.Profile
	next      int32 // sequence of the next batch
	lost      int   // examinations in a row that failed without a reason
}

// New returns an Examiner that writes to one partition of ScratchTopic.
func New(cfg broker.Config, partition int32) *Examiner {
	return &Examiner{cfg: cfg.WithDefaults(), partition: partition}
}

// Examine finds out how to append to the broker. Call it whenever the broker may have been
// restarted: the first call tests everything, later ones only whether the broker still
// knows its producers. An error means: try again later.
func (e *Examiner) Examine(ctx context.Context) (*broker.Profile, error) {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	x := &examination{e: e, ctx: ctx, admin: broker.NewAdmin(e.cfg), reader: broker.NewReader(e.cfg), appender: broker.NewAppender(e.cfg)}
	defer x.close()
	if e.last != nil && x.sameBroker(e.last.AppendMode) {
		return e.last, nil
	}
	p, err := x.run()
	if err != nil {
		return nil, fmt.Errorf("examine the broker with topic %s: %w", broker.ScratchTopic, err)
	}
	e.last = p
	return p, nil
}

// examination is one run of an Examiner.
type examination struct {
	e        *Examiner
	ctx      context.Context
	admin    *broker.Admin
	reader   *broker.Reader
	appender *broker.Appender
}

func (x *examination) close() {
	_ = errors.Join(x.appender.Close(), x.reader.Close(), x.admin.Close())
}

// sameBroker reports whether the last result still holds. A broker in serial mode keeps no producer state, so the test batches
// identify it: if they are missing, it was replaced.
func (x *examination) sameBroker(mode broker.AppendMode) bool {
	if mode != broker.Serial {
		return x.continues()
	}
	_, end, err := x.reader.LogEnd(x.ctx, broker.ScratchTopic, x.e.partition)
	return err == nil && end > 0
}

// continues reports whether the broker accepts the known producer's next batch.
func (x *examination) continues() bool {
	results, err := x.append(x.e.next)
	if err != nil || results[0].Code != 0 {
		return false
	}
	x.e.next++
	return true
}

func (x *examination) run() (*broker.Profile, error) {
	refused, err := x.openTopic()
	if err != nil {
		return nil, err
	}
	if refused != "" {
		return pipelined(refused), nil // Kafka's behaviour is the default
	}
	// Read once: a late batch of an earlier examination must not put offsets and sequences out of step.
	_, end, err := x.reader.LogEnd(x.ctx, broker.ScratchTopic, x.e.partition)
	if err != nil {
		return nil, err
	}
	wasSerial, err := x.readLast(end)
	if err != nil {
		return nil, err
	}
	reason := "its logs have batches that it assigns to no producer"
	if !wasSerial {
		if reason, err = x.findProducerDefect(end); err != nil {
			return nil, err
		}
	}
	p := pipelined("")
	if reason != "" {
		if err := x.testSerial(); err != nil {
			return nil, err
		}
		p = serial(reason)
		if p.ReadDefects, err = x.testReads(); err != nil {
			x.e.lost++
			if x.e.lost < maxLost { // after that, skip the read tests: appends do not depend on them
				return nil, err
			}
		}
	}
	p.RefusedCodecs, err = x.testCodecs()
	return p, err
}

// openTopic creates the scratch topic if it is missing. refused says why the broker will
// never create it.
func (x *examination) openTopic() (refused string, err error) {
	err = x.admin.OpenScratch(x.ctx, broker.ScratchTopic, scratchPartitions, x.e.partition+1)
	if code, final := broker.RefusesTopic(err); final {
		return fmt.Sprintf("it could not be examined, because it refuses to create topic %s: %v", broker.ScratchTopic, code), nil
	}
	return "", err
}

// readLast reads the last batch of the scratch topic. It sets the next sequence, and
// reports whether that batch was appended serially.
func (x *examination) readLast(end int64) (wasSerial bool, err error) {
	if end == 0 {
		x.e.next = 0 // a broker may reject any other sequence in an empty log (KAFKA-15591)
		return false, nil
	}
	raw, err := x.reader.LastAsStored(x.ctx, broker.ScratchTopic, x.e.partition, end)
	if errors.Is(err, broker.ErrNoBatch) {
		// Kafka remembers the sequence of deleted records. Each batch took one sequence and one offset.
		x.e.next = int32(end)
		return false, nil
	}
	if err != nil {
		return false, err
	}
	b, _, err := kafkawire.ParseBatch(raw)
	if err != nil {
		return false, err
	}
	x.e.next = b.BaseSequence() + 1
	return kafkawire.ProducerMasked(b), nil
}

// producerTest is one thing that pipelining relies on.
type producerTest struct {
	what      string
	sequences []int32 // relative to the next one
	offsets   []int64 // expected, relative to the log end offset; mustRefuse: the broker must refuse
	once      bool    // run it only until the tests have passed once, because Kafka logs an error for it
}

const (
	mustRefuse    = -1
	testedBatches = 5 // batches that producerTests leave in the log
)

var producerTests = []producerTest{
	{what: "the next batch of a producer", sequences: []int32{0}, offsets: []int64{0}},
	{what: "a repeated batch", sequences: []int32{0}, offsets: []int64{0}},
	{what: "a batch after a gap", sequences: []int32{7}, offsets: []int64{mustRefuse}, once: true},
	{what: "four batches without waiting", sequences: []int32{1, 2, 3, 4}, offsets: []int64{1, 2, 3, 4}},
}

// findProducerDefect returns why the broker needs serial mode, or "". That mode is permanent, and a late batch of an interrupted
// examination can cause a wrong response. So a failure counts only if the tests fail again, from the log's new end.
func (x *examination) findProducerDefect(end int64) (reason string, err error) {
	reason, err = x.testProducer(end, end >= testedBatches)
	if reason == "" || err != nil {
		return "", err
	}

	if _, end, err = x.reader.LogEnd(x.ctx, broker.ScratchTopic, x.e.partition); err != nil {
		return "", err
	}
	if _, err := x.readLast(end); err != nil {
		return "", err
	}
	if again, err := x.testProducer(end, false); again == "" || err != nil {
		return "", err
	}
	return reason, nil
}

// testProducer runs producerTests. reason describes the first that failed.
func (x *examination) testProducer(end int64, passedBefore bool) (reason string, err error) {
	next := x.e.next
	for _, test := range producerTests {
		if test.once && passedBefore {
			continue
		}
		sequences := make([]int32, len(test.sequences))
		for i, s := range test.sequences {
			sequences[i] = next + s
		}
		results, err := x.append(sequences...)
		if err != nil {
			x.e.lost++
			if x.e.lost < maxLost || !errors.Is(err, broker.ErrConnLost) || x.ctx.Err() != nil {
				return "", fmt.Errorf("%s: %w", test.what, err)
			}
			return fmt.Sprintf("%s: it closes the connection (%v)", test.what, err), nil
		}
		for i, r := range results {
			want := test.offsets[i]
			if want == mustRefuse && r.Code != 0 || want != mustRefuse && r.Code == 0 && r.BaseOffset == end+want {
				continue
			}
			if r.Code == kerr.UnknownServerError.Code { // Kafka's response to any exception
				x.e.lost++
				if x.e.lost < maxLost {
					return "", fmt.Errorf("%s: it %s", test.what, describe(r))
				}
			}
			return fmt.Sprintf("%s: it %s", test.what, describe(r)), nil
		}
	}
	x.e.next = next + testedBatches
	x.e.lost = 0
	return "", nil
}

// testSerial appends batches one at a time, as in Serial mode. It returns an error if the
// broker does not store them as they are: then Lockstep cannot use the broker.
func (x *examination) testSerial() error {
	const unusable = "the broker cannot be used"
	x.appender.SetMode(broker.Serial)
	for i := range 3 {
		_, end, err := x.reader.LogEnd(x.ctx, broker.ScratchTopic, x.e.partition)
		if err != nil {
			return err
		}
		results, err := x.append(x.e.next)
		if err != nil {
			return err
		}
		if i == 0 { // batches that testProducer had refused may have taken offsets
			end = max(end, results[0].BaseOffset)
		}
		if r := results[0]; r.Code != 0 || r.BaseOffset != end {
			return fmt.Errorf("%s: a single batch at log end offset %d: it %s", unusable, end, describe(r))
		}
		got, err := x.reader.LastBatch(x.ctx, broker.ScratchTopic, x.e.partition, end+1)
		if err != nil {
			return fmt.Errorf("%s: it does not return a batch that it accepted: %w", unusable, err)
		}
		if b, _, err := kafkawire.ParseBatch(got); err != nil || !b.ChecksumOK() || b.BaseSequence() != x.e.next || b.ProducerID() != scratchProducer {
			return fmt.Errorf("%s: it changed the batch at offset %d", unusable, end)
		}
		x.e.next++
	}
	return nil
}

// testCodecs appends a batch in each compression codec, and returns the names of those that the broker rejects. Some brokers
// expect another framing than Kafka's clients write.
func (x *examination) testCodecs() (refused []string, err error) {
	var set kafkawire.Codecs
	for _, codec := range kafkawire.Compressing() {
		taken, err := x.takes(kafkawire.Compression{Set: true, Codec: codec, Level: kafkawire.DefaultLevel})
		if err != nil {
			return nil, err
		}
		if taken {
			x.e.next++
		} else {
			set = set.With(codec)
		}
	}
	return set.Names(), nil
}

// takes reports whether the broker appends a compressed batch. Some brokers close the connection instead.
func (x *examination) takes(compression kafkawire.Compression) (bool, error) {
	_, end, err := x.reader.LogEnd(x.ctx, broker.ScratchTopic, x.e.partition)
	if err != nil {
		return false, err
	}
	for range maxLost {
		results, err := x.appendAs(compression, x.e.next)
		if err == nil {
			return results[0].Code == 0 && results[0].BaseOffset == end, nil
		}
		if broker.HasCode(err, kerr.CorruptMessage) {
			return false, nil
		}
		if !errors.Is(err, broker.ErrConnLost) {
			return false, err
		}
		if _, now, down := x.reader.LogEnd(x.ctx, broker.ScratchTopic, x.e.partition); down != nil || now != end {
			return false, err // the codec was not the cause
		}
	}
	return false, nil
}

func describe(r broker.Result) string {
	switch {
	case r.Code != 0:
		return strings.TrimPrefix((&broker.CodeError{Code: r.Code, Message: r.Message}).Error(), "broker ")
	case r.BaseOffset < 0:
		return "responded without an offset"
	}
	return fmt.Sprintf("appended it at offset %d", r.BaseOffset)
}

// append sends one batch of one record for each sequence, without waiting in between, and
// returns the responses.
func (x *examination) append(sequences ...int32) ([]broker.Result, error) {
	return x.appendAs(kafkawire.Compression{}, sequences...)
}

func (x *examination) appendAs(compression kafkawire.Compression, sequences ...int32) ([]broker.Result, error) {
	session, err := x.appender.Session(x.ctx)
	if err != nil {
		return nil, err
	}
	responses := make(chan broker.Result, len(sequences))
	now := time.Now().UnixMilli()
	for _, seq := range sequences {
		raw, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{TimestampMs: now, Payload: broker.ScratchRecord()}}, scratchProducer, 0, seq)
		if err != nil {
			return nil, err
		}
		if compression.Set {
			b, refusal := kafkawire.CheckProduce(raw, kafkawire.Limits{Compression: compression, TimestampBeforeMaxMs: math.MaxInt64, TimestampAfterMaxMs: math.MaxInt64, NowMs: now})
			if refusal != nil {
				return nil, refusal
			}
			raw = b
		}
		a := broker.Append{Topic: broker.ScratchTopic, Partition: x.e.partition, Body: raw[kafkawire.BatchHeaderLen:]}
		copy(a.Head[:], raw)
		session.Append(a, func(r broker.Result) { responses <- r })
	}
	results := make([]broker.Result, 0, len(sequences))
	for range sequences {
		select {
		case r := <-responses:
			if r.Err != nil {
				return nil, r.Err
			}
			if code := (&broker.CodeError{Code: r.Code, Message: r.Message}); r.Code != 0 && code.Retriable() {
				return nil, code
			}
			results = append(results, r)
		case <-x.ctx.Done():
			return nil, context.Cause(x.ctx)
		}
	}
	return results, nil
}

func pipelined(reason string) *broker.Profile {
	return &broker.Profile{AppendMode: broker.Pipelined, Reason: reason}
}

func serial(reason string) *broker.Profile {
	return &broker.Profile{AppendMode: broker.Serial, Reason: reason, Effect: "each partition takes one batch at a time; " +
		"if the broker appends a batch late, after its connection was lost, the partition is copied again from another broker"}
}
