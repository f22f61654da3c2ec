package configs

import (
	"fmt"
	"reflect"
	"strings"
)

// Source says what gave a setting its value.
type Source string

// The sources. Each of the first four overrides those before it.
const (
	FromDefault     Source = "default"
	FromFile        Source = "file"
	FromEnvironment Source = "environment"
	FromFlag        Source = "flag"
	// Derived is a value that follows from other settings, or from who wrote the file.
	Derived Source = "derived"
)

// Origin is the place that gave a setting its value.
type Origin struct {
	Source   Source `json:"source"`
	Line     int    `json:"line,omitempty"`
	Variable string `json:"variable,omitempty"`
}

// origins has the settings that are not at their default, by key.
type origins map[string]Origin

// Setting is a key with its value, written as after --set. It holds no secret.
type Setting struct {
	Key   string `json:"key"`
	Value string `json:"value"`
	Origin
}

// Effective is a configuration with the origin of each value.
type Effective struct {
	Config Config
	File   string // empty if there is none

	origins origins // nil if the sources could not be read
}

// Settings returns every setting in the order of Config, or none if the sources could not be read.
func (e Effective) Settings() []Setting {
	if e.origins == nil {
		return nil
	}

	var all []Setting
	keys := knownKeys()
	for _, path := range keys.paths {
		value := keys.byPath[path].text(&e.Config)
		if maybeSecret(path, value) {
			value = hidden
		}

		origin, set := e.origins[path]
		if !set {
			origin.Source = FromDefault
		}
		all = append(all, Setting{Key: path, Value: value, Origin: origin})
	}
	return all
}

// resolve calls Resolve, and notes the values that it changes.
func (o origins) resolve(c Config) Config {
	resolved := c.Resolve()
	for path, l := range knownKeys().byPath {
		if l.text(&c) != l.text(&resolved) {
			o[path] = Origin{Source: Derived}
		}
	}
	return resolved
}

// text returns the leaf's value as setText reads it.
func (l leaf) text(c *Config) string { return strings.Join(l.items(c), ",") }

// items returns the items of a list, or else the one value.
func (l leaf) items(c *Config) []string {
	field := l.in(c)
	if field.Kind() != reflect.Slice {
		return []string{fmt.Sprint(field.Interface())}
	}

	items := make([]string, field.Len())
	for i := range items {
		items[i] = fmt.Sprint(field.Index(i).Interface())
	}
	return items
}
