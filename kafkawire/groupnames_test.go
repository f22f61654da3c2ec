package kafkawire

import (
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The results are those of Java's new String(bytes, UTF_8), with ? for U+FFFD.
var asInJava = map[string]string{
	"büro": "büro", "b\xfcro": "b?ro", "gr\xf6\xdfe": "gr??e", "\xe9\xa9x": "?x", "caf\xe9": "caf?", "\xc0\x80": "??", "\xe0\x80\x80": "???",
	"\xed\xa0\x80x": "?x", "\xed\xa0x": "?x", "\xed\xa0": "?", "\xed": "?", "\xf0\x9f\x98x": "?x", "\xf4\x90\x80\x80": "????",
}

func TestAsTextReplacesWhatJavaReplaces(t *testing.T) {
	for raw, want := range asInJava {
		if got := AsText(raw); got != strings.ReplaceAll(want, "?", "\ufffd") {
			t.Errorf("%q becomes %q, want %q", raw, got, want)
		}
	}
}

func FuzzAsText(f *testing.F) {
	for raw := range asInJava {
		f.Add(raw)
	}
	f.Fuzz(func(t *testing.T, raw string) {
		got := AsText(raw)
		valid := func(s string) string { return strings.ReplaceAll(strings.ToValidUTF8(s, "\ufffd"), "\ufffd", "") }
		if !utf8.ValidString(got) || valid(got) != valid(raw) {
			t.Errorf("%q becomes %q", raw, got)
		}
	})
}

// fillGroupNames gives each slice one element, and returns the strings in fields that are named after groups.
func fillGroupNames(v reflect.Value, field string) (names []*string) {
	switch v.Kind() {
	case reflect.String:
		if name := strings.TrimSuffix(field, "s"); name == "Group" || name == "GroupID" || name == "CoordinatorKey" {
			return []*string{v.Addr().Interface().(*string)}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return fillGroupNames(v.Elem(), field)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		return fillGroupNames(v.Index(0), field)
	case reflect.Struct:
		for f, value := range v.Fields() {
			if f.IsExported() {
				names = append(names, fillGroupNames(value, f.Name)...)
			}
		}
	}
	return names
}

func TestEachGroupNameOfEveryServedRequestIsVisited(t *testing.T) {
	for _, api := range Served() {
		req := kmsg.RequestForKey(api.Key)
		names := fillGroupNames(reflect.ValueOf(req).Elem(), "")
		visits := 0
		EachGroupName(req, func(name *string) { *name, visits = "visited", visits+1 })
		for _, name := range names {
			if *name != "visited" || visits != len(names) {
				t.Errorf("%T has %d names of groups, and %d are visited", req, len(names), visits)
			}
		}
	}
}
