//go:build e2e

package protocol

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// recordedRequest is what a client library sends of an API and a version.
type recordedRequest struct {
	client string
	frame  []byte
	req    kmsg.Request
	odd    bool // encoding req again does not give the same bytes
}

// recordedRequests returns one request of each client that has the API in this
// version.
func recordedRequests(files map[string]harness.RequestFile, kind harness.APIVersion) ([]recordedRequest, error) {
	var all []recordedRequest
	for _, client := range slices.Sorted(maps.Keys(files)) {
		frame := files[client].StandsFor(kind)
		if frame == nil {
			continue
		}
		req, body, err := harness.DecodeRequest(frame)
		if err != nil {
			return nil, fmt.Errorf("%s: %s %d: %w", client, kmsg.NameForKey(kind.Key), kind.Version, err)
		}
		c := recordedRequest{client: client, frame: frame, req: req}
		c.odd = req.GetVersion() == kind.Version && !bytes.Equal(req.AppendTo(nil), body)
		req.SetVersion(kind.Version)
		all = append(all, c)
	}
	return all, nil
}

// recordedScript plays again what the client libraries send, as it was and with
// every optional field null, empty and absent. What several send alike is sent
// once, and a field is changed in the request of one of them.
func recordedScript(all []recordedRequest) func(*recorder) {
	return func(r *recorder) {
		sent := map[string]bool{}
		for i, c := range all {
			if c.odd {
				r.add(c.client+", byte for byte", c.req).damage = c.verbatim
			}
			if i == 0 {
				r.play(c.client+", its last byte absent", c.req).damage = func(raw []byte) []byte { return sized(raw[:len(raw)-1]) }
				r.play(c.client+", a byte after its end", c.req).damage = func(raw []byte) []byte { return sized(append(raw, 0)) }
			}
			for _, v := range variants(c.req) {
				form := harness.FormOf(reflect.ValueOf(harness.CloneRequest(v.req)).Elem())
				if r.key == int16(kmsg.Produce) {
					form = string(v.req.AppendTo(nil)) // each writes batches of its own kind
				}
				if sent[form] || v.change != "" && sent[v.change] {
					continue
				}
				sent[form], sent[v.change] = true, true
				r.play(c.client+v.change, v.req)
				if v.startsNull {
					r.play(c.client+v.change+" in four bytes", v.req).damage = widerNull(len(v.req.AppendTo(nil)))
				}
			}
		}
	}
}

// widerNull writes the null that a request of so many bytes begins with in four
// bytes, as librdkafka 2.1 to 2.16 does where it asks for all topics.
func widerNull(body int) func([]byte) []byte {
	return func(raw []byte) []byte { return sized(slices.Insert(raw, len(raw)-body, 0, 0, 0)) }
}

// verbatim is the request as it was sent, but for the correlation id, which it
// has from another one.
func (c recordedRequest) verbatim(other []byte) []byte {
	raw := sized(append(make([]byte, 4), c.frame...))
	copy(raw[8:12], other[8:12])
	return raw
}

// sized corrects the size that a request begins with.
func sized(raw []byte) []byte {
	binary.BigEndian.PutUint32(raw, uint32(len(raw)-4))
	return raw
}

type requestVariant struct {
	change     string // as it follows the client's name; empty: none
	req        kmsg.Request
	startsNull bool // its first byte is a null
}

// unanswered are fields of which Kafka 4.3 never answers a request if they are
// null.
var unanswered = []string{"Topics.Partitions.Records"}

// variants are a request, and the same with one optional field changed. A field
// that may not be null encodes as if it were empty.
func variants(req kmsg.Request) []requestVariant {
	out := []requestVariant{{req: req}}
	for _, path := range optionalFields(reflect.ValueOf(req).Elem()) {
		name := strings.Join(path, ".")
		if slices.Contains(unanswered, name) {
			continue
		}
		null, empty := harness.CloneRequest(req), harness.CloneRequest(req)
		change(reflect.ValueOf(null).Elem(), path, true)
		change(reflect.ValueOf(empty).Elem(), path, false)
		startsNull := req.IsFlexible() && null.AppendTo(nil)[0] == 0 && empty.AppendTo(nil)[0] == 1
		out = append(out, requestVariant{", " + name + " null", null, startsNull}, requestVariant{", " + name + " empty", empty, false})
	}
	return out
}

// optionalFields are the paths of all strings that may be null, and all arrays.
func optionalFields(v reflect.Value) [][]string {
	var out [][]string
	for i := range v.NumField() {
		f, name := v.Field(i), v.Type().Field(i).Name
		switch {
		case f.Kind() == reflect.Pointer && f.Type().Elem().Kind() == reflect.String:
			out = append(out, []string{name})
		case f.Kind() == reflect.Slice:
			out = append(out, []string{name})
			if f.Type().Elem().Kind() == reflect.Struct && f.Len() > 0 {
				for _, inner := range optionalFields(f.Index(0)) {
					out = append(out, append([]string{name}, inner...))
				}
			}
		}
	}
	return out
}

// change makes a field null or empty, in every element of the arrays above it.
func change(v reflect.Value, path []string, null bool) {
	f := v.FieldByName(path[0])
	switch {
	case len(path) > 1:
		for i := range f.Len() {
			change(f.Index(i), path[1:], null)
		}
	case null:
		f.SetZero()
	case f.Kind() == reflect.Pointer:
		f.Set(reflect.New(f.Type().Elem()))
	default:
		f.Set(reflect.MakeSlice(f.Type(), 0, 0))
	}
}
