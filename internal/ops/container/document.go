package container

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// mapping is a part of a Compose file that is edited in place, so that the user's additions and comments stay.
type mapping struct{ *yaml.Node }

type document struct {
	mapping
	root *yaml.Node
}

func parseDocument(text []byte) (document, error) {
	root := new(yaml.Node)
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	if err := decoder.Decode(root); err != nil {
		return document{}, err
	}
	if len(root.Content) == 0 || root.Content[0].Kind != yaml.MappingNode {
		return document{}, errors.New("it is not a Compose file")
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return document{}, errors.New("it has a YAML document that lockstep did not write: move that document to a file of your own")
	}
	return document{mapping{root.Content[0]}, root}, nil
}

// documentOf encodes a value as YAML, and parses the result.
func documentOf(value any) (document, error) {
	text, err := encodeEscaped("", value)
	if err != nil {
		return document{}, err
	}
	return parseDocument(text)
}

func (d document) service(name string) mapping { return d.get("services").get(name) }

func (m mapping) keys() (all []string) {
	for i := 0; m.Kind == yaml.MappingNode && i < len(m.Content); i += 2 {
		all = append(all, m.Content[i].Value)
	}
	return all
}

func (m mapping) has(key string) bool { return slices.Contains(m.keys(), key) }

// get returns the value of a key. For a missing key it returns an empty mapping that is not attached to the document.
func (m mapping) get(key string) mapping {
	if i := slices.Index(m.keys(), key); i >= 0 {
		return mapping{m.Content[2*i+1]}
	}
	return mapping{&yaml.Node{Kind: yaml.MappingNode}}
}

func (m mapping) set(key string, value mapping) {
	if i := slices.Index(m.keys(), key); i >= 0 {
		m.Content[2*i+1] = value.Node
	} else if m.Kind == yaml.MappingNode {
		m.Content = append(m.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: key}, value.Node)
	}
}

func (m mapping) remove(key string) {
	if i := slices.Index(m.keys(), key); i >= 0 {
		m.Content = slices.Delete(m.Content, 2*i, 2*i+2)
	}
}

func (m mapping) rename(key, to string) {
	if i := slices.Index(m.keys(), key); i >= 0 {
		m.Content[2*i].Value = to
	}
}

// copyKeys copies keys from another mapping. A key that is missing from that mapping is removed from m.
func (m mapping) copyKeys(from mapping, keys ...string) {
	for _, key := range keys {
		if from.has(key) {
			m.set(key, from.get(key))
		} else {
			m.remove(key)
		}
	}
}

// copyMissingKeys copies those of the keys that m does not have yet.
func (m mapping) copyMissingKeys(from mapping, keys ...string) {
	m.copyKeys(from, slices.DeleteFunc(slices.Clone(keys), m.has)...)
}

// appendMissing appends the items of the list from[key] that m[key] does not have yet. Mounts are compared by their targets.
func (m mapping) appendMissing(from mapping, key string) {
	m.copyMissingKeys(from, key)

	list := m.get(key)
	for _, item := range from.get(key).Content {
		same := func(other *yaml.Node) bool { return itemName(other) == itemName(item) }
		if list.Kind == yaml.SequenceNode && !slices.ContainsFunc(list.Content, same) {
			list.Content = append(list.Content, item)
		}
	}
}

func itemName(item *yaml.Node) string { return item.Value + mapping{item}.get("target").Value }

// text returns a scalar as Compose reads it.
func (m mapping) text() string { return strings.ReplaceAll(m.Value, "$$", "$") }

func (m mapping) items() (all []mapping) {
	for _, item := range m.Content {
		all = append(all, mapping{item})
	}
	return all
}

func (m mapping) texts() (all []string) {
	for _, item := range m.items() {
		all = append(all, item.text())
	}
	return all
}
