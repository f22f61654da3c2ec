package configs

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// No setting holds a secret: passwords, tokens and keys are in files. But operators write a secret in place of its file's
// name, or into an address. Such values appear neither in Settings nor in an error.

const (
	hidden = "(hidden)"
	// A value of this length is not in a message by chance.
	distinctLength = 12
)

var errMaybeSecret = errors.New("the value cannot be read, and is not shown because it may hold a secret; docs/reference/settings.md shows how to write it")

var (
	// usualPath leaves out a key in Base64, which may begin with a slash too.
	usualPath = regexp.MustCompile(`^(\.\.?|~|/[A-Z]?[a-z][a-z0-9_-]*)/|\.(pem|crt|key|token|password)$`)
	// addressLabel is a peer's id, a listener's name or a URL's scheme.
	addressLabel = regexp.MustCompile(`^(\d+=|\w+://)`)
	// The YAML decoder takes a password that begins with * for an alias, and quotes it.
	namedAnchor = regexp.MustCompile(`anchor '.*'`)
)

func namesFile(path string) bool { return strings.HasSuffix(path, "_file") }

// maybeSecret reports whether a setting's value must not be shown.
func maybeSecret(path, value string) bool {
	if namesFile(path) {
		return value != "" && value != NoKey && !isPath(value)
	}

	hasLogin := strings.Contains(value, "@") && strings.Contains(value, ":")
	hasQuery := strings.ContainsAny(value, "?#") && (strings.Contains(value, "://") || strings.Contains(value, "="))
	return hasLogin || hasQuery
}

func isPath(value string) bool {
	if usualPath.MatchString(value) {
		return true
	}

	// A misspelt name in a directory that exists is a path too.
	if dir := filepath.Dir(value); dir != "." && dir != "/" {
		value = dir
	}

	_, err := os.Lstat(value)
	return err == nil
}

// shownKey cuts off a value that was joined to its key with the wrong sign.
func shownKey(key string) string {
	if at := strings.IndexAny(key, ":= \t"); at > 0 {
		return key[:at+1] + "…"
	}
	return key
}

// Redact removes the values that may be secrets from an error's message.
func (c Config) Redact(err error) error {
	if err == nil {
		return nil
	}
	return &redactedError{cause: err, message: c.Redactor().Replace(err.Error())}
}

// Redactor removes them from any message.
func (c Config) Redactor() *strings.Replacer {
	var pairs [][]string
	for path, l := range knownKeys().byPath {
		for _, value := range l.items(&c) {
			if maybeSecret(path, value) {
				quoted := strconv.Quote(value)
				pairs = append(pairs, replacements(path, value)...)
				pairs = append(pairs, replacements(path, quoted[1:len(quoted)-1])...)
			}
		}
	}

	// One secret may begin with another.
	slices.SortFunc(pairs, func(a, b []string) int { return len(b[0]) - len(a[0]) })
	return strings.NewReplacer(slices.Concat(pairs...)...)
}

// replacements returns each form that a value has in messages, with the text that takes its place.
func replacements(path, value string) (pairs [][]string) {
	switch {
	case !namesFile(path):
		return [][]string{{addressLabel.ReplaceAllString(value, ""), hidden}}
	case len(value) >= distinctLength:
		return [][]string{{value, hidden}}
	}

	// A short password may also be a part of an ordinary word.
	for _, before := range []string{" ", `"`} {
		for _, after := range []string{":", ",", `"`} {
			pairs = append(pairs, []string{before + value + after, before + hidden + after})
		}
	}
	return pairs
}

type redactedError struct {
	cause   error
	message string
}

func (e *redactedError) Error() string { return e.message }
func (e *redactedError) Unwrap() error { return e.cause }
