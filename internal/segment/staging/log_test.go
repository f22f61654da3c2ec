package staging

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/stagingtest"
	"lockstep/kafkawire"
)

func TestAfterAPowerCutTheLogHasNoHole(t *testing.T) {
	size := int64(len(batchAt(0, 10)))
	for name, c := range map[string]struct {
		damage func(middleSegment string) error
		kept   int
	}{
		"nothing":       {func(string) error { return nil }, 5},
		"a torn batch":  {func(path string) error { return os.Truncate(path, size+70) }, 3},
		"a whole batch": {func(path string) error { return os.Truncate(path, size) }, 3},
		"zeros":         {func(path string) error { return os.WriteFile(path, make([]byte, 2*size), 0) }, 2},
		"a file":        {os.Remove, 2},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				l := r.write(0, 10, 1, 2, far, far+1, 2*far)
				r.check(c.damage(l.path(l.segments[1])))
				r.restart()

				r.want[0] = r.want[0][:c.kept]
				l, last := r.log(0), r.want[0][c.kept-1]
				if l.End() != last.BaseOffset()+1 || !bytes.Equal(l.Last(), last) {
					r.Fatalf("the log ends at %d, want the batch at %d last", l.End(), last.BaseOffset())
				}

				r.write(0, 20, l.End())
				r.seal()
				r.finish()
			})
		})
	}
}

func TestRestartDoesNotReadWhatIsCheckpointed(t *testing.T) {
	run(t, func(r *rig) {
		r.write(0, checkpointBytes, 1, 2)
		l := r.write(0, 10, 3)

		// A read of the first batch would end the log there.
		f, err := open(l.path(l.segments[0]), os.O_WRONLY)
		r.check(err)
		_, err = f.WriteAt([]byte{1}, 1000)
		r.check(errors.Join(err, f.Close()))

		r.restart()
		if end := r.log(0).End(); end != 4 {
			r.Errorf("the log ends at %d", end)
		}
	})
}

func TestReadAndReset(t *testing.T) {
	run(t, func(r *rig) {
		r.check(r.log(0).StartAt(5))
		l := r.write(0, 400_000, far, far+1, far+5, far+6)
		all := append(r.want[0], batchAt(2*far, 10))
		r.check(appendTo(l, all[4])) // it stays in the buffer

		for _, c := range []struct {
			from, to int64
			maxBytes int32
			want     []kafkawire.Batch
		}{
			{5, 3 * far, 1, all[:1]},
			{far + 1, 3 * far, 1 << 20, all[1:3]},
			{far + 2, far + 6, 1 << 30, all[2:3]},
			{far + 2, far + 5, 1 << 30, nil},
			{far + 7, 3 * far, 1, all[4:]},
			{2*far + 1, 3 * far, 1, nil},
		} {
			got, err := l.Read(c.from, c.to, c.maxBytes)
			if err != nil || !bytes.Equal(got, slices.Concat(c.want...)) {
				r.Errorf("from %d to %d: %d bytes, %v", c.from, c.to, len(got), err)
			}
		}
		if _, err := l.Read(4, far, 1); !errors.Is(err, broker.ErrNoBatch) {
			r.Errorf("below the start: %v", err)
		}

		r.check(l.Reset())
		r.want[0] = nil
		r.write(0, 10, 1)
		r.seal()
		r.finish()
	})
}

func BenchmarkAppend(b *testing.B) {
	for name, size := range map[string]int{"200B": 200, "100KB": 100_000} {
		b.Run(name, func(b *testing.B) {
			check := func(err error) {
				if err != nil {
					b.Fatal(err)
				}
			}
			fake, info := stagingtest.NewBroker(b, 1), stagingtest.NewTopic("orders", 1)
			fake.OpenLogs(info)
			area, err := Open(b.Context(), Config{Enabled: true, DataDir: b.TempDir(), Broker: fake})
			check(err)
			defer area.Close()

			topic, err := area.Stage(b.Context(), Key{Name: info.Name}, info, nil)
			check(err)
			l, err := topic.Partition(0)
			check(err)
			defer l.Close()

			batch := batchAt(0, size)
			b.SetBytes(int64(len(batch)))
			for b.Loop() {
				check(l.Append(l.End(), [kafkawire.BatchHeaderLen]byte(batch), batch[kafkawire.BatchHeaderLen:]))
			}
		})
	}
}
