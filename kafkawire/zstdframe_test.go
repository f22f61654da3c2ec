package kafkawire

import (
	"bytes"
	"encoding/binary"
	"io"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kerr"
)

// zstdSkippable is the first of the sixteen magic numbers of skippable frames.
const zstdSkippable = 0x184d2a50

// claimWindow replaces the window of a frame that has a window descriptor.
func claimWindow(t testing.TB, frame []byte, log byte) []byte {
	t.Helper()
	f, err := parseZstdFrame(frame)
	if err != nil || f.windowAt == 0 {
		t.Fatalf("the frame has no window to claim: %+v, %v", f, err)
	}
	out := bytes.Clone(frame)
	out[f.windowAt] = (log - 10) << 3
	return out
}

// streamed compresses as a stream, so that the frame has a window and no content size.
func streamed(t testing.TB, src []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := zstd.NewWriter(&out)
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range [][]byte{src[:len(src)/2], src[len(src)/2:]} {
		if _, err := w.Write(part); err != nil {
			t.Fatal(err)
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// A claimed window of 128 MiB is accepted, and costs no more memory than the content. A
// larger one is refused, as by all of Kafka's readers.
func TestZstdWindow(t *testing.T) {
	frame := streamed(t, encodeRecords(testRecords(4)))
	_, _ = CheckProduce(buildBatch(codecZstd, 4, frame), Limits{}) // fills the pools
	for log, want := range map[byte]int16{17: 0, 23: 0, 24: 0, 27: 0, 28: kerr.InvalidRecord.Code, 41: kerr.InvalidRecord.Code} {
		b := buildBatch(codecZstd, 4, claimWindow(t, frame, log))
		var rejection *Rejection
		got := allocated(func() { _, rejection = CheckProduce(b, Limits{}) })
		if got > 4<<20 {
			t.Errorf("window 2^%d: allocated %d bytes for %d", log, got, len(b))
		}
		if rejection == nil {
			rejection = &Rejection{}
		}
		if rejection.Code != want {
			t.Errorf("window 2^%d: %+v, want %d", log, rejection, want)
		}
	}
	// A single segment's window is its content size, which is wrong here.
	single := []byte{0x28, 0xb5, 0x2f, 0xfd, 0xa0, 0xff, 0xff, 0xff, 0x07, 0x01, 0x00, 0x00}
	if got := allocated(func() {
		if _, rejection := CheckProduce(buildBatch(codecZstd, 1, single), Limits{}); rejection == nil {
			t.Error("a single segment of 128 MiB without content was accepted")
		}
	}); got > 4<<20 {
		t.Errorf("a lie about the content's size: allocated %d bytes", got)
	}
}

// Memory beyond the free allowance is reserved once and released.
func TestLargeWindowsAreReserved(t *testing.T) {
	far := randomRecords(20 << 20)
	frame := claimWindow(t, streamed(t, far), 27)
	var asked []int64
	lim := Limits{Reserve: func(n int64) error { asked = append(asked, n); return nil }}
	if _, rejection := CheckProduce(buildBatch(codecZstd, 3, frame), lim); rejection != nil {
		t.Fatal(rejection)
	}
	if len(asked) != 2 || asked[0] < 20<<20 || asked[0] > 21<<20 || asked[1] != 0 {
		t.Errorf("asked for %d", asked)
	}
	asked = nil
	if _, rejection := CheckProduce(buildBatch(codecZstd, 4, claimWindow(t, streamed(t, encodeRecords(testRecords(4))), 27)), lim); rejection != nil || asked != nil {
		t.Errorf("a small batch asked for %d, %v", asked, rejection)
	}
	lim.Reserve = func(int64) error { return io.ErrClosedPipe }
	if _, rejection := CheckProduce(buildBatch(codecZstd, 3, frame), lim); rejection == nil || rejection.Code != kerr.NotLeaderForPartition.Code {
		t.Errorf("without memory: %v", rejection)
	}
}

// FuzzZstdFrame checks that a decoder agrees with parseZstdFrame, also with the smaller
// window.
func FuzzZstdFrame(f *testing.F) {
	src := bytes.Repeat([]byte("some value "), 40_000)
	f.Add(streamed(f, src))
	f.Add(kgoZstd(f, src))
	f.Add(kgoZstd(f, nil))
	f.Add(binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, zstdSkippable), 0))
	f.Fuzz(func(t *testing.T, in []byte) {
		frame, err := parseZstdFrame(in)
		if err != nil {
			if _, _, err := openZstd(in); err == nil {
				t.Error("opened what cannot be parsed")
			}
			return
		}
		if frame.size > len(in) || frame.window > maxZstdWindow {
			t.Fatalf("%+v of %d bytes", frame, len(in))
		}
		if frame.window > 1<<20 {
			return
		}
		got, gotErr := inflated(codecZstd, in[:frame.size])
		dec, err := zstd.NewReader(bytes.NewReader(in[:frame.size]), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow))
		if err != nil {
			t.Fatal(err)
		}
		defer dec.Close()
		want, wantErr := io.ReadAll(io.LimitReader(dec, inflatedMost+1))
		if wantErr == nil && len(want) <= inflatedMost && frame.window > 0 && (gotErr != nil || !bytes.Equal(got, want)) {
			t.Errorf("%d bytes and %v, want %d", len(got), gotErr, len(want))
		}
	})
}

func kgoZstd(t testing.TB, src []byte) []byte {
	t.Helper()
	enc, err := zstd.NewWriter(nil, zstd.WithZeroFrames(true))
	if err != nil {
		t.Fatal(err)
	}
	return enc.EncodeAll(src, nil)
}
