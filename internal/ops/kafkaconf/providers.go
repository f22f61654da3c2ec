package kafkaconf

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"lockstep/internal/sys/smallfile"
)

// KeyProviders lists the config providers (KIP-421). Their own settings begin with it.
const KeyProviders = "config.providers"

// ProviderInputs give access to the files and the environment that config providers read.
type ProviderInputs struct {
	ReadFile  func(path string) ([]byte, error)
	LookupEnv func(name string) (string, bool)
}

// Here returns this program's own surroundings.
func Here() ProviderInputs { return ProviderInputs{ReadFile: smallfile.Read, LookupEnv: os.LookupEnv} }

// Reference is a setting's value that contains config provider variables.
type Reference struct {
	Text      string   // as written; the rest of it may be secret
	Variables []string // such as ${file:/etc/kafka/secrets:store}
	Err       error    // why one of them has no value here
}

// References maps setting names to their references.
type References map[string]Reference

// Need returns an error if one of the settings could not be resolved.
func (r References) Need(keys ...string) error {
	for _, key := range keys {
		if err := r[key].Err; err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

// NeedAll is Need for the settings whose names begin with one of the prefixes.
func (r References) NeedAll(prefixes ...string) error {
	return r.Need(slices.DeleteFunc(slices.Sorted(maps.Keys(r)), func(key string) bool {
		return !slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
	})...)
}

// ${provider:key} or ${provider:path:key}. The key may have colons.
var variable = regexp.MustCompile(`\$\{([^}:]*):(?:([^}:]*):)?([^}]*)\}`)

// Resolve substitutes config provider variables. As in Kafka, a variable with an unknown provider stays plain text, and
// substitution is not recursive. A setting that cannot be resolved keeps its text.
func (p Properties) Resolve(s ProviderInputs) (Properties, References) {
	out := make(Properties, len(p))
	refs := References{}
	providers := p.List(KeyProviders)
	for key, text := range p {
		ref := Reference{Text: text}
		value := variable.ReplaceAllStringFunc(text, func(v string) string {
			m := variable.FindStringSubmatch(v)
			class := p[KeyProviders+"."+m[1]+".class"]
			if class == "" || !slices.Contains(providers, m[1]) {
				return v
			}
			ref.Variables = append(ref.Variables, v)
			value, err := s.provide(class, m[2], m[3])
			if err != nil && ref.Err == nil {
				ref.Err = fmt.Errorf("the config provider's %s has no value here: %w", v, err)
			}
			return value
		})
		out[key] = trim(value)
		if ref.Err != nil {
			out[key] = text
		}
		if ref.Variables != nil {
			refs[key] = ref
		}
	}
	return out, refs
}

// provide matches on the simple class name, because other projects ship the same three providers in their own packages.
func (s ProviderInputs) provide(class, path, key string) (string, error) {
	switch class[strings.LastIndexByte(class, '.')+1:] {
	case "EnvVarConfigProvider":
		if value, ok := s.LookupEnv(key); ok {
			return value, nil
		}
		return "", errors.New("give this command that variable, as Kafka has it; sudo drops it without --preserve-env")
	case "DirectoryConfigProvider":
		if path == "" || key != filepath.Base(key) {
			return "", errors.New("write a directory, a colon and the name of a file in it")
		}
		raw, err := s.read(filepath.Join(path, key))
		return string(raw), err
	case "FileConfigProvider":
		return s.fromFile(path, key)
	}
	return "", fmt.Errorf("only Java can run %q: name a copy of the file that has the value itself", class)
}

func (s ProviderInputs) read(path string) ([]byte, error) {
	raw, err := s.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w; run this command in Kafka's working directory, as a user who may read that", err)
	}
	return raw, nil
}

// An escaped backslash, or a character outside ASCII with or without a backslash before it.
var beyondASCII = regexp.MustCompile(`\\\\|\\?[^\x00-\x7f]`)

// fromFile emulates FileConfigProvider, which reads UTF-8, whereas server.properties is ISO 8859-1.
func (s ProviderInputs) fromFile(path, key string) (string, error) {
	raw, err := s.read(path)
	if err != nil {
		return "", err
	}
	text := beyondASCII.ReplaceAllStringFunc(strings.TrimPrefix(string(raw), byteOrderMark), func(found string) string {
		return escape(strings.TrimPrefix(found, `\`), `\`)
	})
	entries, err := Parse([]byte(text))
	if err != nil {
		return "", err
	}
	for _, e := range slices.Backward(entries) {
		if e.Key == key {
			return e.Value, nil
		}
	}
	return "", errors.New("that file has no such key: correct one of them")
}

// ReadClient reads a client's properties, and fails if a connection setting cannot be resolved.
func ReadClient(path string) (Properties, error) {
	written, err := Read(path)
	if err != nil {
		return nil, err
	}
	p, refs := written.Resolve(Here())
	needed := []string{"bootstrap.servers", "security.protocol"}
	if strings.HasSuffix(p.ClientProtocol(), "SSL") {
		needed = append(needed, "ssl.")
	}
	if strings.HasPrefix(p.ClientProtocol(), "SASL") {
		needed = append(needed, "sasl.")
	}
	return p, refs.NeedAll(needed...)
}
