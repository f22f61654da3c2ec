package kafkawire

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fillRandom sets the exported fields of a kmsg struct to random values. Arrays
// get up to three elements.
func fillRandom(rng *rand.Rand, v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if rng.IntN(4) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			fillRandom(rng, v.Elem())
		}
	case reflect.Struct:
		for i := range v.NumField() {
			name := v.Type().Field(i).Name
			switch {
			case name == "Version":
			case name == "UnknownTags":
				if rng.IntN(2) == 0 {
					v.Field(i).Addr().Interface().(*kmsg.Tags).Set(100+rng.Uint32N(9), []byte("tag"))
				}
			case v.Field(i).CanSet():
				fillRandom(rng, v.Field(i))
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), rng.IntN(4), 4))
		for i := range v.Len() {
			fillRandom(rng, v.Index(i))
		}
	case reflect.Array:
		for i := range v.Len() {
			fillRandom(rng, v.Index(i))
		}
	case reflect.String:
		v.SetString("abcdefgh"[:rng.IntN(9)])
	case reflect.Bool:
		v.SetBool(rng.IntN(2) == 0)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(int8(rng.Uint32())))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32:
		v.SetUint(uint64(rng.Uint32N(200)))
	}
}

func randomRequest(rng *rand.Rand, key, version int16) kmsg.Request {
	req := kmsg.RequestForKey(key)
	req.SetVersion(version)
	fillRandom(rng, reflect.ValueOf(req).Elem())
	return req
}

// Random requests of every served API and version are checked. The check must end where
// kmsg's encoding does: later bytes are ignored, and no earlier one may be missing.
func TestRequestShapesAgree(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	for _, api := range Served() {
		for v := api.Min; v <= api.Max; v++ {
			for range 20 {
				body := randomRequest(rng, api.Key, v).AppendTo(nil)
				h := RequestHeader{Key: api.Key, Version: v}
				req, err := ParseRequest(h, body)
				if err != nil {
					t.Fatalf("%s %d: %v\n%x", api.Name, v, err, body)
				}
				if !bytes.Equal(req.AppendTo(nil), body) {
					t.Fatalf("%s %d: changed", api.Name, v)
				}
				more, err := ParseRequest(h, append(body[:len(body):len(body)], 0, 1, 2))
				if err != nil || !bytes.Equal(more.AppendTo(nil), body) {
					t.Fatalf("%s %d: with bytes after the known fields: %v", api.Name, v, err)
				}
				for cut := range body {
					if _, err := ParseRequest(h, body[:cut]); !errors.Is(err, ErrMalformed) {
						t.Fatalf("%s %d: cut at %d of %d: %v", api.Name, v, cut, len(body), err)
					}
				}
			}
		}
	}
}

// This is the request of list_topics() in librdkafka 2.1 to 2.16, which writes the null
// list of topics in four bytes instead of one.
func TestAllTopicsOfLibrdkafka(t *testing.T) {
	frame, err := hex.DecodeString("0003000900000003000772646b61666b61000000000001000000")
	if err != nil {
		t.Fatal(err)
	}
	h, body, err := ParseRequestHeader(frame)
	if err != nil {
		t.Fatal(err)
	}
	req, err := ParseRequest(h, body)
	if err != nil {
		t.Fatal(err)
	}
	if topics := req.(*kmsg.MetadataRequest).Topics; topics != nil {
		t.Errorf("asks for %v, want all topics", topics)
	}
}

func TestEveryServedAPIHasAShape(t *testing.T) {
	for _, api := range Served() {
		if len(compiledShapes[api.Key]) == 0 {
			t.Errorf("%s has no shape", api.Name)
		}
	}
	if len(compiledShapes) != len(Served()) {
		t.Errorf("%d shapes for %d APIs", len(compiledShapes), len(Served()))
	}
}

// A request claims as many topics as it has bytes. kmsg alone would allocate memory for
// them.
func TestClaimedArrayLengthAllocatesNothing(t *testing.T) {
	const size = 4 << 20
	body := binary.BigEndian.AppendUint32(nil, size)
	body = append(body, bytes.Repeat([]byte{0xff}, size)...)
	got := allocated(func() {
		if _, err := ParseRequest(RequestHeader{Key: 3, Version: 1}, body); !errors.Is(err, ErrMalformed) {
			t.Error(err)
		}
	})
	if got > 64<<10 {
		t.Errorf("allocated %d bytes", got)
	}
}

// A Fetch claims 2^32 tagged fields inside a tagged field that kmsg decodes. kmsg alone
// would loop for minutes.
func TestParseRequestTagBomb(t *testing.T) {
	req := kmsg.NewPtrFetchRequest()
	req.SetVersion(12)
	body := req.AppendTo(nil)
	state := append(make([]byte, 12), 0xff, 0xff, 0xff, 0xff, 0x0f) // id, epoch, its tags
	body = append(body[:len(body)-1], 1, 1, byte(len(state)))
	body = append(body, state...)
	// First only the check: otherwise kmsg would already be looping.
	if err := checkRequestShape(int16(kmsg.Fetch), 12, body); !errors.Is(err, ErrMalformed) {
		t.Fatalf("got %v, want %v", err, ErrMalformed)
	}
	if _, err := ParseRequest(RequestHeader{Key: int16(kmsg.Fetch), Version: 12}, body); !errors.Is(err, ErrMalformed) {
		t.Errorf("got %v, want %v", err, ErrMalformed)
	}
}

func TestParseRequestRefuses(t *testing.T) {
	for _, c := range []struct {
		name         string
		key, version int16
		body         []byte
		want         error
	}{
		{"unknown key", 999, 0, nil, ErrUnknownAPI},
		{"key -1", -1, 0, nil, ErrUnknownAPI},
		{"not served", int16(kmsg.WriteShareGroupState), 0, nil, ErrUnsupportedVersion},
		{"Produce 2", 0, 2, nil, ErrUnsupportedVersion},
		{"Fetch 19", 1, 19, nil, ErrUnsupportedVersion},
		{"version -1", 3, -1, nil, ErrUnsupportedVersion},
		{"version highest", 3, 1<<15 - 1, nil, ErrUnsupportedVersion},
		{"array -2", 3, 1, []byte{0xff, 0xff, 0xff, 0xfe}, ErrMalformed},
		{"array highest", 3, 1, []byte{0x7f, 0xff, 0xff, 0xff}, ErrMalformed},
		{"compact array highest", 3, 9, []byte{0xff, 0xff, 0xff, 0xff, 0x0f, 1, 1, 1, 0}, ErrMalformed},
		{"string -2", 3, 1, []byte{0, 0, 0, 1, 0xff, 0xfe}, ErrMalformed},
		{"string -1", 3, 1, []byte{0, 0, 0, 1, 0xff, 0xff}, ErrMalformed},
		{"string of 32768 bytes", 3, 9, append([]byte{2, 0x81, 0x80, 2}, make([]byte, 32768+5)...), ErrMalformed},
		{"tag bomb", 3, 9, []byte{1, 1, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f}, ErrMalformed},
		{"flexible body in an older version", 3, 8, []byte{1, 1, 1, 1, 0}, ErrMalformed},
	} {
		if req, err := ParseRequest(RequestHeader{Key: c.key, Version: c.version}, c.body); !errors.Is(err, c.want) || req != nil {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
	}
}

// setTopicIDs sets every topic id, in one element of every array.
func setTopicIDs(message any, id [16]byte) {
	setID := func(v reflect.Value) {
		if v.Kind() == reflect.Slice {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			v = v.Index(0)
		}
		v.Set(reflect.ValueOf(id))
	}
	var set func(reflect.Value)
	set = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Struct:
			for i := range v.NumField() {
				switch name := v.Type().Field(i).Name; {
				case name == "TopicID" || name == "TopicIDs":
					setID(v.Field(i))
				case v.Field(i).CanSet():
					set(v.Field(i))
				}
			}
		case reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			set(v.Index(0))
		}
	}
	set(reflect.ValueOf(message).Elem())
}

// A request of many small elements takes a hundred times its size once it is decoded.
func TestElementsAreLimited(t *testing.T) {
	for _, c := range []struct {
		names int
		want  error
	}{{200_000, nil}, {maxElements + 1, ErrMalformed}} {
		body := binary.BigEndian.AppendUint32(nil, uint32(c.names))
		body = append(body, make([]byte, 2*c.names)...)
		if _, err := ParseRequest(RequestHeader{Key: 3, Version: 1}, body); !errors.Is(err, c.want) {
			t.Errorf("%d names: %v, want %v", c.names, err, c.want)
		}
	}
}
