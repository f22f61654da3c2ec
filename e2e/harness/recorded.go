//go:build e2e

package harness

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// RequestsDir has a file for each client. A line of it has an API, a version and
// such a request as the client sent it, without its size.
const RequestsDir = "strangers/requests"

const NoID = "00000000-0000-0000-0000-000000000000"

// RequestFile is what a client sends. A request stands for older versions, too, as
// far as there is none of them.
type RequestFile map[APIVersion][]byte

// StandsFor returns the request of a version, or else of the next newer one; nil if
// there is none.
func (f RequestFile) StandsFor(kind APIVersion) []byte {
	for v := kind.Version; v <= kind.Version+maxVersions; v++ {
		if frame := f[APIVersion{kind.Key, v}]; frame != nil {
			return frame
		}
	}
	return nil
}

// maxVersions is more than any API has.
const maxVersions = 30

// has says whether a request of the file is like this one, written in its version.
func (f RequestFile) has(kind APIVersion, frame []byte) bool {
	return f[kind] != nil || requestForm(f.StandsFor(kind), kind.Version) == requestForm(frame, kind.Version)
}

// Missing lists what is in none of the others.
func (f RequestFile) Missing(others ...RequestFile) string {
	var out []string
	for kind, frame := range f {
		if !slices.ContainsFunc(others, func(o RequestFile) bool { return o.has(kind, frame) }) {
			out = append(out, fmt.Sprintf("%s %d", kmsg.NameForKey(kind.Key), kind.Version))
		}
	}
	if len(out) == 0 {
		return "nothing"
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}

// With adds what a file has not, the newest first, which may stand for the others.
func (f RequestFile) With(more RequestFile) RequestFile {
	all := RequestFile{}
	maps.Copy(all, f)
	for _, kind := range slices.Backward(more.Kinds()) {
		if !all.has(kind, more[kind]) {
			all[kind] = more[kind]
		}
	}
	return all
}

// Kinds returns the file's APIs and versions, in order.
func (f RequestFile) Kinds() []APIVersion {
	return slices.SortedFunc(maps.Keys(f), func(a, b APIVersion) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Version, b.Version))
	})
}

// ReadRequests returns what each client sent, by the name of its file.
func ReadRequests() (map[string]RequestFile, error) {
	files, err := filepath.Glob(filepath.Join(RequestsDir, "*.txt"))
	if err != nil {
		return nil, err
	}
	all := map[string]RequestFile{}
	for _, path := range files {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		reqs := RequestFile{}
		for line := range strings.Lines(string(text)) {
			kind, frame, err := readRequest(strings.Fields(line))
			if err != nil {
				return nil, fmt.Errorf("%s: %.40s: %w", path, line, err)
			}
			reqs[kind] = frame
		}
		all[strings.TrimSuffix(filepath.Base(path), ".txt")] = reqs
	}
	return all, nil
}

func readRequest(fields []string) (APIVersion, []byte, error) {
	if len(fields) != 3 {
		return APIVersion{}, nil, errors.New("want an API, a version and a request")
	}
	frame, err := base64.StdEncoding.DecodeString(fields[2])
	if err != nil {
		return APIVersion{}, nil, err
	}
	r := kbin.Reader{Src: frame}
	kind := APIVersion{r.Int16(), r.Int16()}
	if err := r.Complete(); err != nil || fields[0] != kmsg.NameForKey(kind.Key) || fields[1] != strconv.Itoa(int(kind.Version)) {
		return kind, nil, fmt.Errorf("the request is of API %d, version %d", kind.Key, kind.Version)
	}
	return kind, frame, nil
}

// DecodeRequest decodes a request without its size. body is what follows its
// header.
func DecodeRequest(frame []byte) (req kmsg.Request, body []byte, err error) {
	r := kbin.Reader{Src: frame}
	key, version := r.Int16(), r.Int16()
	r.Int32() // the correlation id
	r.NullableString()
	if req = kmsg.RequestForKey(key); req == nil {
		return nil, nil, fmt.Errorf("no API %d", key)
	}
	req.SetVersion(version)
	if req.IsFlexible() {
		kmsg.SkipTags(&r)
	}
	body = slices.Clone(r.Src)
	return req, body, req.ReadFrom(r.Src)
}

// requestForm tells requests of one version apart by what is null, empty, negative,
// true or false in them.
func requestForm(frame []byte, version int16) string {
	if frame == nil {
		return "no request"
	}
	req, _, err := DecodeRequest(frame)
	if err != nil {
		return err.Error()
	}
	req.SetVersion(version)
	return FormOf(reflect.ValueOf(CloneRequest(req)).Elem())
}

func FormOf(v reflect.Value) string {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			return FormOf(v.Elem())
		}
	case reflect.Struct:
		var all []string
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.Name != "Version" && f.Type != reflect.TypeFor[kmsg.Tags]() {
				all = append(all, FormOf(v.Field(i)))
			}
		}
		return "{" + strings.Join(all, " ") + "}"
	case reflect.Slice:
		if v.Len() > 0 && v.Type().Elem().Kind() != reflect.Uint8 {
			return "[" + FormOf(v.Index(0)) + "]"
		}
		if !v.IsNil() {
			return fmt.Sprint("empty ", v.Len() == 0)
		}
	case reflect.String:
		return fmt.Sprint("empty ", v.Len() == 0)
	case reflect.Bool:
		return fmt.Sprint(v.Bool())
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return fmt.Sprint(v.Int() < 0)
	}
	return "null"
}

// What recorded requests are about. Those that are played again have topics and
// groups of their own in the place of the last two.
const (
	RecordedTopic = "recorded"
	MadeTopic     = "made-by-a-client"
	RecordedGroup = "recorded-group"
)

// RecordedEpochGroup is RecordedGroup for the consumer protocol.
const RecordedEpochGroup = "recorded-epochs"

func CloneRequest(req kmsg.Request) kmsg.Request {
	again := kmsg.RequestForKey(req.Key())
	again.SetVersion(req.GetVersion())
	if err := again.ReadFrom(req.AppendTo(nil)); err != nil {
		panic(err) // it has just been written
	}
	return again
}

// APIVersion names a kind of request.
type APIVersion struct{ Key, Version int16 }
