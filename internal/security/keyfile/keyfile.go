// Package keyfile reads a file of secrets from which keys are derived.
package keyfile

import (
	"fmt"
	"strings"

	"lockstep/internal/sys/smallfile"
)

const minChars = 32

// Read returns the secret of each line, and at least one. Empty lines and comments are skipped. An error
// never quotes the file.
func Read(file string) (secrets []string, err error) {
	text, err := smallfile.Read(file)
	if err != nil {
		return nil, err
	}
	for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		if len(line) < minChars || strings.ContainsFunc(line, func(r rune) bool { return r <= ' ' || r > '~' }) {
			return nil, fmt.Errorf("%s, line %d: a key has at least %d ASCII characters and no space; openssl rand -hex 32 makes one", file, i+1, minChars)
		}
		secrets = append(secrets, line)
	}
	if len(secrets) == 0 {
		return nil, fmt.Errorf("%s holds no key; openssl rand -hex 32 makes one", file)
	}
	return secrets, nil
}
