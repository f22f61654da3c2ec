package broker

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/sys/advice"
	"lockstep/kafkawire"
)

// Some brokers without topic ids remember a deleted topic's log end offsets. A new topic of that
// name then begins there, and no committed batch can get its offset. They forget the offsets at a
// restart, but only if the topic does not exist then. So such a topic is deleted again at once.

var keptOffsetsLimitation = Limitation{What: "a deleted topic's offsets stay until the broker restarts",
	Effect: "to create a topic of that name again, or to finish a rebuild of it, restart the broker"}

// errKeptOffsets is permanent, because only a broker restart clears it.
var errKeptOffsets = &CodeError{Code: kerr.PolicyViolation.Code,
	Message: "it keeps the offsets of a deleted topic of that name until it restarts" + advice.Next + "restart the broker"}

// keptOffsetsPause is how long such a name is rejected without creating the topic again. lockstep status advises the restart
// after 10 s, and the topic should not exist at that moment.
const keptOffsetsPause = 13 * time.Second

// keptOffsets caches the names of deleted topics whose offsets the broker kept.
type keptOffsets struct {
	mu    sync.Mutex
	until map[string]time.Time
}

func (k *keptOffsets) has(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if time.Now().Before(k.until[name]) {
		return true
	}
	delete(k.until, name)
	return false
}

func (k *keptOffsets) add(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.until == nil {
		k.until = make(map[string]time.Time)
	}
	k.until[name] = time.Now().Add(keptOffsetsPause)
}

// checkGrace is how long a cancelled creation is still checked: a leftover topic with kept offsets would block its name.
const checkGrace = time.Second

// checkBeginsAtZero deletes a topic that was just created, and fails, if it has kept offsets.
func (a *Admin) checkBeginsAtZero(ctx context.Context, info TopicInfo) error {
	if !info.hasOffsets || info.UUID != [16]byte{} || info.Internal {
		return nil
	}
	if err := a.DeleteTopic(ctx, info.Name); err != nil {
		return err
	}
	a.keptOffsets.add(info.Name)
	return errKeptOffsets
}

// keepsOffsets reports whether a test topic keeps its offsets when it is deleted and created again. It leaves no topic behind.
func (a *Admin) keepsOffsets(ctx context.Context, name string) (bool, error) {
	for _, write := range []bool{true, false} {
		info, err := a.CreateTopic(ctx, name, 1, nil)
		if err == nil && write && !info.hasOffsets {
			err = a.appendScratch(ctx, name)
		}
		if err == nil {
			err = a.DeleteTopic(ctx, name)
		}
		if err != nil || info.hasOffsets {
			return info.hasOffsets, err
		}
	}
	return false, nil
}

// appendScratch appends one record. It does not read the result: a refused record leaves no offset.
func (a *Admin) appendScratch(ctx context.Context, name string) error {
	req, err := plainProduce(name, []kafkawire.Record{{TimestampMs: time.Now().UnixMilli(), Payload: ScratchRecord()}})
	if err != nil {
		return err
	}
	_, err = req.RequestWith(ctx, once{a.logs.caller})
	return err
}
