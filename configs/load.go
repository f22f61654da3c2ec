package configs

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"lockstep/internal/sys/smallfile"
)

var (
	// ErrUnknownKey is returned when the file or --set names a setting that does not exist.
	// The message names the most similar one.
	ErrUnknownKey = errors.New("unknown key")

	// ErrInvalid is returned when a setting has a value that cannot be read or cannot work.
	// The message names key, value, cause and next step.
	ErrInvalid = errors.New("invalid configuration")
)

// maxFileMiB is the size of the largest configuration file.
const maxFileMiB = 1

// maxMistakes is how many mistakes of a file are reported. Finding the most similar key for each of thousands would take minutes.
const maxMistakes = 20

// Load reads the settings of a node. The YAML file at path overrides the defaults, the
// LOCKSTEP_* variables in environ (as from os.Environ) override the file, and sets override
// the variables; each is written key=value as after --set. An empty path means no file.
// Load ignores variables that name no setting, because a compose file's .env has other
// purposes too; Notices warns of similar names. The result is resolved and validated.
//
// An error names all mistakes of the first stage that has any. It wraps ErrUnknownKey or
// ErrInvalid unless the file could not be read.
func Load(path string, sets []string, environ []string) (Config, error) {
	e, err := LoadEffective(path, sets, environ)
	if err != nil {
		return Config{}, err
	}
	return e.Config, nil
}

// LoadEffective is Load with the origin of each value. If only the validation fails, it returns the values too.
func LoadEffective(path string, sets []string, environ []string) (Effective, error) {
	c, from, err := readSources(path, sets, environ)
	e := Effective{Config: c, File: path, origins: from}
	if err != nil {
		return e, err
	}

	err = errors.Join(c.Validate(), checkTilde(c.DataDir))
	var others problems
	c.validateNode(&others)
	if err != nil && others.errs == nil && checkTilde(c.DataDir) == nil {
		return e, backupError{err}
	}
	if err != nil && path == "" {
		err = fmt.Errorf("no file is given: name it with --config (configs/ has samples)\n%w", err)
	}
	return e, err
}

// Read is Load without the validation, for commands that need only a few settings.
func Read(path string, sets []string, environ []string) (Config, error) {
	c, _, err := readSources(path, sets, environ)
	return c, err
}

func readSources(path string, sets []string, environ []string) (Config, origins, error) {
	var text []byte
	if path != "" {
		var err error
		if text, err = readFile(path); err != nil {
			return Config{}, nil, err
		}
	}

	// A later source may set the id that an earlier one uses as {id}. So the first pass only
	// finds the id, and the second reports the mistakes.
	first := Default()
	_ = first.applyYAML(text, origins{})
	_ = first.applyEnviron(environ, origins{})
	_ = first.applySets(sets, origins{})

	c := Default()
	c.Node.finalID = first.Node.ID
	from := origins{}
	if err := c.applyYAML(text, from); err != nil {
		return Config{}, nil, fmt.Errorf("read %s: %w", path, err)
	}

	inFile := c.DataDir
	if err := errors.Join(c.applyEnviron(environ, from), c.applySets(sets, from)); err != nil {
		return Config{}, nil, err
	}

	c.Node.finalID = 0
	if path != "" && c.DataDir == inFile {
		c.anchorDataDir(path)
	}
	return from.resolve(c), from, nil
}

func readFile(path string) ([]byte, error) {
	text, err := smallfile.ReadUpTo(path, maxFileMiB)
	switch {
	case errors.Is(err, smallfile.ErrTooLarge):
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	case err != nil:
		return nil, fmt.Errorf("open configuration file: %w", err)
	}
	return text, nil
}

// applyYAML sets the settings in text. It does not decode into the struct, so that the same
// code parses values from the file, the environment and --set, and errors can name the key
// and the line.
func (c *Config) applyYAML(text []byte, from origins) error {
	doc, err := onlyDocument(decodeText(text))
	if doc == nil || err != nil {
		return err
	}
	w := fileWalk{config: c, keys: knownKeys(), seen: map[string]int{}, from: from}
	w.mapping(doc, "")
	if len(w.errs) > maxMistakes {
		w.errs = append(w.errs[:maxMistakes], errors.New("the file has more mistakes: is this the configuration file?"))
	}
	return errors.Join(w.errs...)
}

// onlyDocument returns the root of the only YAML document in text that is not empty, nil if
// there is none. Templates may leave --- at either end.
func onlyDocument(text string) (*yaml.Node, error) {
	decoder := yaml.NewDecoder(strings.NewReader(text))
	var only *yaml.Node
	for {
		var doc yaml.Node
		err := decoder.Decode(&doc)
		switch {
		case errors.Is(err, io.EOF):
			return only, nil
		case err != nil && syntaxHint(text) != "":
			return nil, fmt.Errorf("%w: this is not YAML: %s", ErrInvalid, syntaxHint(text))
		case err != nil:
			cause := namedAnchor.ReplaceAllString(err.Error(), "anchor")
			return nil, fmt.Errorf("%w: this is not YAML: %s; fix the line, configs/reference.yaml shows how each key is written", ErrInvalid, cause)
		case isNull(doc.Content[0]):
		case only != nil:
			return nil, fmt.Errorf("%w: the file continues after its first YAML document: remove one of the two, this one begins on line %d", ErrInvalid, doc.Content[0].Line)
		default:
			only = doc.Content[0]
		}
	}
}

// fileWalk has the state of reading one file.
type fileWalk struct {
	config *Config
	keys   *keyTable
	seen   map[string]int // the line of each path read so far
	from   origins
	errs   []error
}

func (w *fileWalk) mapping(n *yaml.Node, prefix string) {
	if isNull(n) {
		return // a section in which all keys are commented out
	}
	if n.Kind != yaml.MappingNode {
		w.failf(n, prefix, "expected keys here, each with its value after a colon")
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		if len(w.errs) > maxMistakes {
			return
		}
		w.pair(n.Content[i], n.Content[i+1], prefix)
	}
}

func (w *fileWalk) pair(key, value *yaml.Node, prefix string) {
	if key.Kind != yaml.ScalarNode {
		w.failf(key, prefix, "a key must be a plain word")
		return
	}
	path := joinPath(prefix, key.Value)
	l, isLeaf := w.keys.byPath[path]
	if !isLeaf && !w.keys.sections[path] {
		w.errs = append(w.errs, fmt.Errorf("%w %s (line %d): did you mean %s?", ErrUnknownKey, shownKey(path), key.Line, w.keys.nearestPath(path)))
		return
	}
	if first, twice := w.seen[path]; twice {
		w.failf(key, path, "already set on line %d: keep one of the two", first)
		return
	}

	w.seen[path] = key.Line
	if isLeaf && !isNull(value) {
		w.from[path] = Origin{Source: FromFile, Line: key.Line}
	}

	switch {
	case !isLeaf:
		w.mapping(value, path)
	case isNull(value): // a key without a value has its default
	case value.Kind == yaml.ScalarNode:
		if err := l.setText(w.config, value.Value); err != nil {
			w.failf(value, path, "%w", err)
		}
	case value.Kind == yaml.SequenceNode:
		w.sequence(l, value)
	default:
		w.failf(value, path, "expected a value here, not keys or an alias")
	}
}

// sequence sets a list. It converts it to the form with commas.
func (w *fileWalk) sequence(l leaf, n *yaml.Node) {
	if l.in(w.config).Kind() != reflect.Slice {
		w.failf(n, l.path, "takes one value, not a list")
		return
	}
	items := make([]string, 0, len(n.Content))
	_, isPeers := l.in(w.config).Interface().([]Peer)
	for _, item := range n.Content {
		switch {
		case isPeers && item.Kind == yaml.MappingNode:
			peer, ok := w.peer(item, l.path)
			if !ok {
				return
			}
			items = append(items, peer)
		case item.Kind == yaml.ScalarNode && !isNull(item):
			items = append(items, item.Value)
		default:
			w.failf(item, l.path, "expected a value for each item of the list")
			return
		}
	}
	if err := l.setText(w.config, strings.Join(items, ",")); err != nil {
		w.failf(n, l.path, "%w", err)
	}
}

// peer converts {id: 1, address: host:port} to id=host:port.
func (w *fileWalk) peer(n *yaml.Node, path string) (string, bool) {
	values := map[string]string{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		value := n.Content[i+1]
		if key.Value != "id" && key.Value != "address" {
			w.errs = append(w.errs, fmt.Errorf("%w %s.%s (line %d): did you mean %s?", ErrUnknownKey, path, shownKey(key.Value), key.Line,
				nearest(key.Value, []string{"id", "address"})))
			return "", false
		}
		if _, twice := values[key.Value]; twice || value.Kind != yaml.ScalarNode {
			w.failf(key, path, "each peer has one id and one address")
			return "", false
		}
		values[key.Value] = value.Value
	}
	if len(values) != 2 {
		w.failf(n, path, "a peer needs both, as in {id: 1, address: node-1.example:7400}")
		return "", false
	}
	return values["id"] + "=" + values["address"], true
}

// failf records a mistake at n. The format may use %w for the cause.
func (w *fileWalk) failf(n *yaml.Node, path, format string, args ...any) {
	cause := fmt.Errorf(format, args...)
	if path == "" {
		path = "the file"
	}
	w.errs = append(w.errs, fmt.Errorf("%w: %s (line %d): %w", ErrInvalid, path, n.Line, cause))
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// nearestPath returns the most similar key or section.
func (t *keyTable) nearestPath(path string) string {
	return nearest(path, append(slices.Sorted(maps.Keys(t.sections)), t.paths...))
}

// notSettings matches LOCKSTEP_* variables with other purposes: the path of the file
// itself, what commands use to reach nodes (such as LOCKSTEP_ADMIN_TOKEN), what tests use
// (such as LOCKSTEP_BIN), and what Kubernetes and Docker links set for a service called
// lockstep.
var notSettings = regexp.MustCompile(`^LOCKSTEP_(CONFIG$|BIN$|IGNORE_LIMITS$|ADMIN_(TOKEN|CA|CERT|KEY)$|TEST_|E2E_|([A-Z0-9_]+_)?(SERVICE_HOST$|SERVICE_PORT(_|$)|PORT$|PORT_[0-9]))`)

func (c *Config) applyEnviron(environ []string, from origins) error {
	keys := knownKeys()
	var errs []error
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		l, ok := keys.byEnv[name]
		if !ok || trimQuotes(value) == "" {
			continue // not a setting, or one that compose passed on without a value
		}
		if err := l.setText(c, value); err != nil {
			errs = append(errs, fmt.Errorf("%w: %s (environment %s): %w", ErrInvalid, l.path, name, err))
		}
		from[l.path] = Origin{Source: FromEnvironment, Variable: name}
	}
	return errors.Join(errs...)
}

func (c *Config) applySets(sets []string, from origins) error {
	keys := knownKeys()
	var errs []error
	for _, entry := range sets {
		path, value, ok := strings.Cut(entry, "=")
		if !ok {
			errs = append(errs, fmt.Errorf("%w: --set %q: write key=value, such as --set log.level=debug", ErrInvalid, shownKey(entry)))
			continue
		}
		l, ok := keys.byPath[path]
		if !ok {
			errs = append(errs, fmt.Errorf("%w %s (--set): did you mean %s?", ErrUnknownKey, shownKey(path), nearest(path, keys.paths)))
			continue
		}
		if err := l.setText(c, value); err != nil {
			errs = append(errs, fmt.Errorf("%w: %s (--set): %w", ErrInvalid, path, err))
		}
		from[path] = Origin{Source: FromFlag}
	}
	return errors.Join(errs...)
}

// backupError is a failed validation in which only settings of the backup are wrong.
type backupError struct{ error }

func (e backupError) Unwrap() error { return e.error }

// IsOnlyBackup reports whether loading has failed only for the values of the backup's settings. A node can run with the others.
func IsOnlyBackup(err error) bool {
	_, is := errors.AsType[backupError](err)
	return is
}
