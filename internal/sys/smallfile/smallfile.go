// Package smallfile reads the files that a setting or a flag names. A wrong path may lead to a log segment or a device, so each
// read has a limit.
package smallfile

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
)

// maxMiB is many times the size of a system's bundle of CA certificates.
const maxMiB = 4

// ErrTooLarge means that a file is above its limit.
var ErrTooLarge = errors.New("is this the right file?")

// Read returns a file of at most 4 MiB. An error names the file, and never quotes it.
func Read(path string) ([]byte, error) { return ReadUpTo(path, maxMiB) }

// ReadUpTo is Read with another limit.
func ReadUpTo(path string, mebibytes int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	limit := mebibytes << 20
	content, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(content) > limit {
		return nil, fmt.Errorf("%s is larger than %d MiB: %w", path, mebibytes, ErrTooLarge)
	}
	return content, nil
}

// Check fails if one of the files is too large. It is for files that a library reads, which reports all other errors itself.
func Check(paths ...string) error {
	for _, path := range paths {
		if _, err := Read(path); errors.Is(err, ErrTooLarge) {
			return err
		}
	}
	return nil
}

// KeyPair is tls.LoadX509KeyPair with the limit of Read.
func KeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := Read(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := Read(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
