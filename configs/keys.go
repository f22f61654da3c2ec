package configs

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
)

// leaf is one key with a value.
type leaf struct {
	path  string
	index []int // the field's, for reflect.Value.FieldByIndex
}

// in returns the leaf's field in c.
func (l leaf) in(c *Config) reflect.Value { return reflect.ValueOf(c).Elem().FieldByIndex(l.index) }

// keyTable has all keys of Config. It is built once and never modified.
type keyTable struct {
	paths    []string // of the leaves, in the order of Config
	byPath   map[string]leaf
	byEnv    map[string]leaf
	sections map[string]bool // paths with keys instead of a value
}

var knownKeys = sync.OnceValue(func() *keyTable {
	t := &keyTable{byPath: map[string]leaf{}, byEnv: map[string]leaf{}, sections: map[string]bool{}}
	t.walk(reflect.TypeFor[Config](), "", nil)
	return t
})

func (t *keyTable) walk(typ reflect.Type, prefix string, index []int) {
	for i := range typ.NumField() {
		f := typ.Field(i)
		if !f.IsExported() {
			continue
		}
		path := joinPath(prefix, f.Tag.Get("yaml"))
		at := append(slices.Clone(index), i)
		if f.Tag.Get("yaml") == ",inline" {
			t.walk(f.Type, prefix, at)
			continue
		}
		if f.Type.Kind() == reflect.Struct {
			t.sections[path] = true
			t.walk(f.Type, path, at)
			continue
		}
		l := leaf{path: path, index: at}
		t.paths = append(t.paths, path)
		t.byPath[path] = l
		t.byEnv[envName(path)] = l
	}
}

func joinPath(prefix, key string) string {
	if prefix == "" {
		return key
	}
	return prefix + "." + key
}

// envPrefix starts the name of every environment variable that is a setting.
const envPrefix = "LOCKSTEP_"

func envName(path string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(path, ".", "_"))
}

// setText sets the leaf from text, as the environment, --set and every scalar in the file
// write it. Lists are separated by commas. An empty text sets the default.
func (l leaf) setText(c *Config, text string) error {
	text = trimQuotes(text)
	err := l.parseInto(c, text)
	if err != nil && maybeSecret(l.path, text) {
		return errMaybeSecret
	}
	return err
}

func (l leaf) parseInto(c *Config, text string) error {
	if text == "" {
		defaults := Default()
		l.in(c).Set(l.in(&defaults))
		return nil
	}
	if strings.Contains(text, unreadable) {
		return fmt.Errorf("%q is not UTF-8: save the file as UTF-8, or type the value again", text)
	}
	text, err := expandID(l.path, text, c.Node.finalID)
	if err != nil {
		return err
	}
	switch field := l.in(c).Addr().Interface().(type) {
	case *string:
		*field = choice(l.path, text)
	case *bool:
		*field, err = parseBool(text)
	case *int:
		*field, err = parseInt(text)
	case *int32:
		*field, err = parseInt32(text)
	case *Size:
		*field, err = ParseSize(text)
	case *time.Duration:
		*field, err = parseDuration(text)
	case *[]string:
		*field, err = parseList(text, func(s string) (string, error) { return s, nil })
	case *[]int32:
		*field, err = parseList(text, parseInt32)
	case *[]Listener:
		*field, err = parseList(text, ParseListener)
	case *[]Peer:
		*field, err = parseList(text, ParsePeer)
	default:
		err = fmt.Errorf("%s has the type %T, which cannot be set", l.path, field)
	}
	return err
}

func parseList[T any](text string, parse func(string) (T, error)) ([]T, error) {
	list := []T{}
	for item := range strings.SplitSeq(text, ",") {
		if item = trimQuotes(item); item == "" {
			continue // a comma at the end
		}
		v, err := parse(item)
		if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	return list, nil
}
