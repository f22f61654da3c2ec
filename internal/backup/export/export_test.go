package export

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/configs"
	"lockstep/internal/backup/archive"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// The stores are described in the tests of package backup. Topic gone was deleted before their last point.
func TestStoresOfEarlierReleasesAreExported(t *testing.T) {
	for _, release := range []string{"fd15d7a", "678b96a", "36b4554"} {
		dir := "../testdata/" + release
		a := must(archive.New(configs.Backup{To: dir + "/plain", KeyFile: dir + "/key"}))
		var out strings.Builder
		selection := must(Select(t.Context(), a, archive.Selector{}, []string{"orders", "gone", "orders"}))
		done := must(selection.Run(t.Context(), a, must(NewFormatted(&out, `%t %p %o,%k,%s\n`)), func(Progress) {}))

		next := make(map[string]int)
		for line := range strings.Lines(out.String()) {
			partition := strings.Join(strings.Fields(line)[:2], " ")
			if want := fmt.Sprintf("%[1]s %[2]d,k%[2]d,%[1]s %[2]d\n", partition, next[partition]); line != want {
				t.Fatalf("%s: got %q, want %q", release, line, want)
			}
			next[partition]++
		}
		if want := map[string]int{"orders 0": 20, "orders 1": 15, "gone 0": 7}; !reflect.DeepEqual(next, want) || done != (Progress{42, 42, 42}) {
			t.Errorf("%s has %v, after %+v", release, next, done)
		}
		if _, err := Select(t.Context(), a, archive.Selector{}, []string{"orders", "never"}); err == nil {
			t.Errorf("%s: a topic that the backup never had is no error", release)
		}
	}
}

func newRecord(offset int64, key, value []byte, headers ...kgo.RecordHeader) *Record {
	payload := kbin.AppendVarint(kbin.AppendVarintBytes(kbin.AppendVarintBytes(nil, key), value), int32(len(headers)))
	for _, h := range headers {
		payload = kbin.AppendVarintBytes(kbin.AppendVarintString(payload, h.Key), h.Value)
	}
	return &Record{Topic: "t", Partition: 1, Offset: offset, TimestampMs: 1000 + offset, Key: key, Value: value, Payload: payload}
}

func awkwardRecords() []*Record {
	return []*Record{
		newRecord(0, nil, []byte("a \"é\"\n\x00")),
		newRecord(1, []byte{}, nil, kgo.RecordHeader{Key: "h", Value: []byte{}}, kgo.RecordHeader{Key: "h"}),
		newRecord(2, []byte{0xff}, []byte{0xfe, 0}, kgo.RecordHeader{Key: "h", Value: []byte{0x80}}),
	}
}

func write(t *testing.T, sink Sink, records []*Record) error {
	t.Helper()
	if err := sink.Begin(t.Context(), []Topic{{Name: "t", Partitions: 2, Config: map[string]string{"retention.ms": "-1"}}}); err != nil {
		return err
	}
	for _, r := range records {
		if err := sink.Write(t.Context(), r); err != nil {
			return err
		}
	}
	return sink.End(t.Context())
}

func TestTextKeepsEveryByte(t *testing.T) {
	var out bytes.Buffer
	for sink, want := range map[Sink]string{
		NewJSON(&out): `{"topic":"t","partition":1,"offset":0,"tstype":"create","ts":1000,"key":null,"payload":"a \"é\"\n\u0000"}
{"topic":"t","partition":1,"offset":1,"tstype":"create","ts":1001,"headers":["h","","h",null],"key":"","payload":null}
{"topic":"t","partition":1,"offset":2,"tstype":"create","ts":1002,"headers":["aA==","gA=="],"headers_encoding":"base64",` +
			`"key":"/w==","key_encoding":"base64","payload":"/gA=","payload_encoding":"base64"}
`,
		must(NewFormatted(&out, `%T é %K %S %h%%\n`)): "1000 é -1 8 %\n1001 é 0 -1 h=,h=NULL%\n1002 é 1 2 h=\x80%\n",
	} {
		out.Reset()
		if err := write(t, sink, awkwardRecords()); err != nil || out.String() != want {
			t.Errorf("got %v and\n%s\nwant\n%s", err, &out, want)
		}
	}
}

func FuzzFormat(f *testing.F) {
	for _, format := range []string{"%", `\`, "%x", `%k:%s\n`, "%R\xff"} {
		f.Add(format)
	}
	f.Fuzz(func(t *testing.T, format string) {
		var out bytes.Buffer
		sink, err := NewFormatted(&out, format)
		if isPlain := !strings.ContainsAny(format, `%\`); err != nil && isPlain {
			t.Fatal(err)
		} else if err != nil {
			return
		} else if err := write(t, sink, awkwardRecords()[:1]); err != nil || isPlain && out.String() != format {
			t.Errorf("got %q, %v", &out, err)
		}
	})
}

func TestRecordsReachAnotherCluster(t *testing.T) {
	cluster := must(kfake.NewCluster(kfake.NumBrokers(1)))
	defer cluster.Close()
	seeds := kgo.SeedBrokers(cluster.ListenAddrs()...)
	produce := func(mayAppend bool) error {
		sink := must(NewKafka([]kgo.Opt{seeds}, mayAppend))
		defer sink.Close()
		return write(t, sink, awkwardRecords())
	}

	if err := produce(false); err != nil {
		t.Fatal(err)
	}
	if err := produce(false); err == nil || !strings.Contains(err.Error(), "it has 3 offsets at the destination already") {
		t.Errorf("a second export: %v", err)
	}
	if err := produce(true); err != nil {
		t.Fatal(err)
	}

	consumer := must(kgo.NewClient(seeds, kgo.ConsumeTopics("t")))
	defer consumer.Close()
	for n := 0; n < 6; {
		for r := range consumer.PollFetches(t.Context()).RecordsAll() {
			want := awkwardRecords()[n%3]
			if got := newRecord(r.Timestamp.UnixMilli()-1000, r.Key, r.Value, r.Headers...); !reflect.DeepEqual(got, want) || r.Partition != 1 {
				t.Errorf("partition %d has %+v, want %+v", r.Partition, got, want)
			}
			n++
		}
	}
}
