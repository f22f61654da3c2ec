// Package yamlfile builds and edits a node's configuration file.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// Document is a configuration file under construction. It is a YAML tree, so that the library quotes all values.
type Document struct{ Root yaml.Node }

// Scalar returns a string that stays one, or any other value as it prints.
func Scalar(value any) *yaml.Node {
	if text, ok := value.(string); ok {
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
	}
	return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(value)}
}

// List returns a sequence of scalars.
func List[T any](items ...T) *yaml.Node {
	n := &yaml.Node{Kind: yaml.SequenceNode}
	for _, item := range items {
		n.Content = append(n.Content, Scalar(item))
	}
	return n
}

// Set sets or replaces the value of a dotted path, and returns its key.
func (d *Document) Set(path string, value any) (key *yaml.Node) {
	at := &d.Root
	for word := range strings.SplitSeq(path, ".") {
		if at.Kind != yaml.MappingNode {
			*at = yaml.Node{Kind: yaml.MappingNode}
		}
		i := 0
		for i < len(at.Content) && at.Content[i].Value != word {
			i += 2
		}
		if i == len(at.Content) {
			at.Content = append(at.Content, Scalar(word), new(yaml.Node))
		}
		key = at.Content[i]
		at = at.Content[i+1]
	}
	n, ok := value.(*yaml.Node)
	if !ok {
		n = Scalar(value)
	}
	*at = *n
	return key
}

// WithValue returns a configuration in which key has a value. It keeps the other keys' comments, but not the layout.
func WithValue(config []byte, key string, value any, comment string) ([]byte, error) {
	var file yaml.Node
	if err := yaml.Unmarshal(config, &file); err != nil {
		return nil, err
	}
	if len(file.Content) == 0 {
		return nil, errors.New("it has no settings")
	}

	d := Document{Root: *file.Content[0]}
	d.Set(key, value).HeadComment = comment
	file.Content[0] = &d.Root

	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	err := errors.Join(encoder.Encode(&file), encoder.Close())
	return out.Bytes(), err
}
