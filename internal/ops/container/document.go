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

// document is one YAML document of a Compose file.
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
		return document{}, errors.New("it has a YAML document that lockstep did not write: move that to a file of your own")
	}
	return document{mapping{root.Content[0]}, root}, nil
}

// documentOf returns a value as encode writes it.
func documentOf(value any) (document, error) {
	text, err := encode("", value)
	if err != nil {
		return document{}, err
	}
	return parseDocument(text)
}

func (d document) service(name string) mapping { return d.at("services").at(name) }

func (m mapping) keys() (all []string) {
	for i := 0; m.Kind == yaml.MappingNode && i < len(m.Content); i += 2 {
		all = append(all, m.Content[i].Value)
	}
	return all
}

func (m mapping) has(key string) bool { return slices.Contains(m.keys(), key) }

// at returns the value of a key. That of a missing key is empty, and no part of the file.
func (m mapping) at(key string) mapping {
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

// take gives keys the values that they have in another mapping, or none.
func (m mapping) take(from mapping, keys ...string) {
	for _, key := range keys {
		if from.has(key) {
			m.set(key, from.at(key))
		} else {
			m.remove(key)
		}
	}
}

// fill is take for the keys that have no value yet.
func (m mapping) fill(from mapping, keys ...string) {
	m.take(from, slices.DeleteFunc(slices.Clone(keys), m.has)...)
}

// extend appends the items of another mapping's list that are missing in this one's. Mounts are told apart by their targets.
func (m mapping) extend(from mapping, key string) {
	m.fill(from, key)

	list := m.at(key)
	for _, item := range from.at(key).Content {
		same := func(other *yaml.Node) bool { return itemName(other) == itemName(item) }
		if list.Kind == yaml.SequenceNode && !slices.ContainsFunc(list.Content, same) {
			list.Content = append(list.Content, item)
		}
	}
}

func itemName(item *yaml.Node) string { return item.Value + mapping{item}.at("target").Value }

// text returns a scalar as Compose reads it.
func (m mapping) text() string { return strings.ReplaceAll(m.Value, "$$", "$") }

func (m mapping) items() (all []mapping) {
	for _, item := range m.Content {
		all = append(all, mapping{item})
	}
	return all
}

func (m mapping) words() (all []string) {
	for _, item := range m.items() {
		all = append(all, item.text())
	}
	return all
}
