package format

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/kafkawire"
)

var testName = Name{Generation: &Generation{ClusterFolder: ClusterFolder("a.b-c_d", 7), Number: 2, BeganMs: 1_800_000_000_123, ID: 9}}.Next(time.UnixMilli(1_800_000_001_000), true)

var encoder = newEncoder()

func everything() *State {
	at := TP{3, 1}
	return &State{Cluster: Cluster{1, 2, 3, map[string]string{"retention.ms": "5"}, 0, false},
		Topics:          map[uint64]Topic{3: {"orders", 2, map[string]string{"cleanup.policy": "compact"}, []int32{4, 5}, 0}},
		Partitions:      map[TP]Partition{at: {1, 9, 0, true, 2, 9, 1<<64 - 1, true, true}},
		UncommittedTxns: map[Transaction]UncommittedTxn{{at, 1<<62 + 1, 7}: {8, 2}},
		Offsets:         map[GroupTP]Offset{{"\xff", at}: {6, "\x00\xfe"}},
		ACLs:            map[kafkawire.ACL]bool{{Resource: 2, Name: "orders", Pattern: 3, Principal: "User:a", Host: "*", Operation: 3, Permission: 3}: true},
		Quotas:          map[kafkawire.Quota]float64{{UserIs: 2, User: "a", Key: "producer_byte_rate"}: 1.5},
		Users:           map[kafkawire.User]Bytes{{Name: "a", Mechanism: 1}: "\x01\x80"},
		ShareOffsets:    map[GroupTP]int64{{"s", at}: 4},
		GroupConfigs:    map[Bytes]map[string]string{"s": {"share.delivery.count.limit": "7"}},
		Excluded:        map[string]bool{"logs": true}}
}

func open(name Name, keys Keys, data []byte) (*Object, error) {
	return Open(name, int64(len(data)), keys, func(offset, length int64) ([]byte, error) { return slices.Clone(data[offset : offset+length]), nil })
}

// The JSON field names are part of the format. The fixture of package backup covers only some of them.
func TestHeaderOfVersion1(t *testing.T) {
	const want = `{"cluster":{"recovery":1,"version":2,"next_producer":3,"defaults":{"retention.ms":"5"}},` +
		`"topics":{"set":[{"key":3,"value":{"name":"orders","partitions":2,"config":{"cleanup.policy":"compact"},"epochs":[4,5]}}]},` +
		`"partitions":{"set":[{"key":{"topic":3,"partition":1},"value":{"start":1,"end":9,"whole":true,"run":2,"stored":9,"hash":18446744073709551615,"hashed":true,"was_whole":true}}]},` +
		`"skipped":{"set":[{"key":{"topic":3,"partition":1,"producer":4611686018427387905,"turn":7},"value":{"end":8,"outcome":2}}]},` +
		`"offsets":{"set":[{"key":{"group":"/w==","topic":3,"partition":1},"value":{"offset":6,"metadata":"AP4="}}]},` +
		`"acls":{"set":[{"key":{"resource":2,"name":"orders","pattern":3,"principal":"User:a","host":"*","operation":3,"permission":3},"value":true}]},` +
		`"quotas":{"set":[{"key":{"user_is":2,"user":"a","key":"producer_byte_rate"},"value":1.5}]},` +
		`"users":{"set":[{"key":{"name":"a","mechanism":1},"value":"AYA="}]},` +
		`"queues":{"set":[{"key":{"group":"cw==","topic":3,"partition":1},"value":4}]},` +
		`"group_configs":{"set":[{"key":"cw==","value":{"share.delivery.count.limit":"7"}}]},` +
		`"excluded":{"set":[{"key":"logs","value":true}]}}`
	o, err := open(testName, nil, plainObject([]byte(want), nil))
	if err != nil {
		t.Fatal(err)
	}
	got := new(State)
	got.Apply(o)
	if !reflect.DeepEqual(got, everything()) {
		t.Errorf("%+v", got)
	}
	o.Name.Number, o.Changes = 2, new(State).ChangesSince(got)
	got.Apply(o)
	if !new(got.ChangesSince(new(State))).IsEmpty() {
		t.Errorf("after everything is gone: %+v", got)
	}
}

// plainObject returns an unencrypted object with valid checksums, whatever its header and frame contain.
func plainObject(header, frame []byte) []byte {
	s := &partCipher{name: testName.String()}
	encrypted := s.encrypt(nil, 0, encoder.EncodeAll(header, nil))
	n := len(encrypted)
	data := slices.Concat([]byte("LSBK\x00\x01"), make([]byte, 24), []byte{byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)}, encrypted)
	if frame == nil {
		return data
	}
	return s.encrypt(data, 1, encoder.EncodeAll(frame, nil))
}

func TestLargeObject(t *testing.T) {
	keys := Keys{strings.Repeat("k", 32)}
	w, _ := NewWriter(keys)
	s := everything()
	for i := range int32(20_000) { // makes the header larger than the first read
		s.Partitions[TP{4, i}] = Partition{Hash: NewID()}
	}
	batch, _ := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{Payload: make([]byte, frameBytes)}}, 1, 0, 0)
	w.Add(TP{3, 0}, 1, batch, 5)
	w.Add(TP{3, 1}, 2, batch, 6)
	data, _ := w.Finish(testName, &Header{Changes: s.ChangesSince(new(State))}, nil)
	o, err := open(testName, keys, data)
	if err != nil || len(o.Frames) != 2 || len(o.Partitions.Set) != 20_001 || o.FrameStart(0) < firstReadBytes {
		t.Fatalf("%v", err)
	}
	second := data[o.FrameStart(1):]
	if got, err := o.Sections(1, second); err != nil || got[0].TP != (TP{3, 1}) || got[0].Run != 2 || !bytes.Equal(got[0].Batches[0], batch) {
		t.Errorf("%v", err)
	}
	if _, err := o.Sections(0, second); !errors.Is(err, ErrDamaged) {
		t.Errorf("a frame in another's place: %v", err)
	}
	data[5] = 2
	if _, err := open(testName, keys, data); !errors.Is(err, ErrVersion) || !strings.Contains(err.Error(), "version 2") {
		t.Errorf("a later version: %v", err)
	}
}

func TestChildRepeatsItsParent(t *testing.T) {
	const want = `{"stamp":{"writer":1,"number":2},"quiet":3}`
	parent, _ := (&Header{WriterTag: WriterTag{1, 2}, UnchangedPoints: 3}).Copy(testName)
	if string(parent.Header) != want {
		t.Errorf("%s", parent.Header)
	}
	for child, fits := range map[Name]bool{testName.Next(time.Now(), true): true, testName.Next(time.Now(), true).Next(time.Now(), true): false} {
		w, _ := NewWriter(nil)
		data, _ := w.Finish(child, new(Header), parent)
		o, err := open(child, nil, data)
		if err != nil {
			t.Fatal(err)
		}
		if p := o.RecoverParent(ErrDamaged); (p != nil) != fits || fits && (p.Name != testName || p.UnchangedPoints != 3 || !errors.Is(p.ReadErr, ErrDamaged)) {
			t.Errorf("the parent of %s is %+v", child, p)
		}
	}
}

func TestFolderOfAFork(t *testing.T) {
	name := testName
	name.Generation = &Generation{ClusterFolder: testName.Generation.ClusterFolder + ForkSuffix("recovered")}
	if got, ok := ParseName(name.String()); !ok || Origin(got.Generation.ClusterFolder) != testName.Generation.ClusterFolder || ClusterID(got.Generation.ClusterFolder) != "a.b-c_d" {
		t.Errorf("%s is read as %v, %v", name, got, ok)
	}
}

func FuzzParseName(f *testing.F) {
	f.Add(testName.String())
	f.Add("../" + testName.String())
	f.Fuzz(func(t *testing.T, text string) {
		if name, ok := ParseName(text); ok && name.String() != text || !ok && text == testName.String() {
			t.Errorf("%q is read as %v, %v", text, name, ok)
		}
	})
}

// FuzzOpen gives the reader arbitrary bytes as an object, and an arbitrary header and frame with valid checksums.
func FuzzOpen(f *testing.F) {
	batch, _ := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{{Payload: []byte{1, 1, 0}}}, 1, 0, 0)
	header := []byte(`{"topics":{"set":[{"key":1,"value":{"name":"a","partitions":1}}]},"partitions":{"set":[{"key":{"topic":1},"value":{"end":1}}]}}`)
	f.Add(header, append([]byte{0, 1, byte(len(batch))}, batch...))
	f.Add(plainObject(header, nil), []byte{0x80})
	f.Add([]byte(`{"parent":{"name":"`+testName.String()+`","header":`+string(header)+`}}`), []byte{})
	f.Fuzz(func(t *testing.T, header, frame []byte) {
		for _, data := range [][]byte{header, plainObject(header, nil)} {
			o, err := open(testName, nil, data)
			if err != nil && !IsPermanent(err) {
				t.Fatal(err)
			} else if err == nil {
				s := new(State)
				s.Apply(o)
				if p := o.RecoverParent(ErrDamaged); p != nil {
					s.Apply(p)
				}
				s.Complete()
			}
		}
		o := &Object{Frames: []Frame{{PlainBytes: int64(len(frame))}}, partCipher: new(partCipher)}
		sections, _ := o.Sections(0, o.partCipher.encrypt(nil, 1, encoder.EncodeAll(frame, nil)))
		for _, s := range sections {
			if s.Partition < 0 || slices.ContainsFunc(s.Batches, func(b kafkawire.Batch) bool { return !b.ChecksumOK() }) {
				t.Errorf("%+v", s)
			}
		}
	})
}
