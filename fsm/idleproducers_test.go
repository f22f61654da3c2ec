package fsm

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

const minutesOfADay = ProducerExpiryMs / MaxElapsedMs

var expire = Control(KindExpireProducers, ExpireProducers{})

// A million producers write one batch each, over a month. The state is then no larger than that of
// a cluster which saw only the last day, and a day later it has no producer.
func TestShortLivedProducersLeaveNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("long: applies a month of producers")
	}

	const partitions, perMinute, month = 100, 24, 30 * minutesOfADay
	run := func(fromMinute int) (m *machine, producers int) {
		m = newMachine(t, 1)
		open := Open{CatalogIndex: 1, Topic: 7, Name: "t", Total: partitions}
		for p := range int32(partitions) {
			open.Partitions = append(open.Partitions, p)
		}
		m.applyOne(Control(KindOpen, open))
		for minute := fromMinute; minute < month; minute++ {
			cmds := []Command{expire}
			for n := minute * perMinute; n < (minute+1)*perMinute; n++ {
				cmds = append(cmds, AppendCommand(TP{Topic: 7, Partition: int32(n % partitions)}, makeBatch(batchSpec{pid: ClientProducerBase + int64(n)})))
			}
			m.entry(MaxElapsedMs, cmds...)
		}
		for _, p := range m.Partitions {
			producers += p.producers.len()
		}
		return m, producers
	}
	whole, kept := run(0)
	lastDay, want := run(month - minutesOfADay - 1)
	size, wantSize := len(whole.Encode()), len(lastDay.Encode())
	t.Logf("%d producers in a month: %d are kept in %d bytes; the last day alone: %d in %d bytes", month*perMinute, kept, size, want, wantSize)
	// The logs are longer, so they have more hash points, and offsets take more bytes.
	if month*perMinute < 1_000_000 || kept != want || size > wantSize+wantSize/10 {
		t.Error("the state is larger than the last day's")
	}
	for range minutesOfADay + 1 {
		whole.entry(MaxElapsedMs, expire)
	}
	if whole.HasProducers() {
		t.Error("a quiet day later producers are kept")
	}
}

// An expired producer goes on with any sequence, as in Kafka. A new one must still begin with 0, so
// that its second batch cannot overtake its first.
func TestAfterProducersExpired(t *testing.T) {
	const idle, busy, fresh = ClientProducerBase + 1, ClientProducerBase + 2, ClientProducerBase + 3
	m := openMachine(t)
	m.send(batchSpec{pid: idle})
	m.entry(MaxElapsedMs, expire)
	m.send(batchSpec{pid: busy})
	if version := m.Encode()[len(stateMagic)]; version != accessStateVersion {
		t.Errorf("before a producer expires the state has version %d, which older builds cannot read", version)
	}
	for range minutesOfADay {
		m.entry(MaxElapsedMs, expire)
	}
	before := m.Encode()
	m.Group = reload(t, m.Group)
	if n := m.Partitions[testTP].producers.len(); n != 1 || before[len(stateMagic)] != identityStateVersion {
		t.Fatalf("%d producers, state version %d", n, before[len(stateMagic)])
	}
	if r := m.send(batchSpec{pid: busy}); r.Verdict != Duplicate {
		t.Errorf("a repeat within the day: %+v", r)
	}
	if r := m.send(batchSpec{pid: fresh, seq: 1}); r.Code != kerr.OutOfOrderSequenceNumber.Code {
		t.Errorf("a new producer's second batch: %+v", r)
	}
	if r := m.send(batchSpec{pid: idle, seq: 1}); r.Verdict != Appended {
		t.Errorf("the expired producer: %+v", r)
	}
}
