// Package store keeps the backup's objects in a directory or in an S3 bucket, behind one interface.
//
// An object is durable when Put returns. The backup never writes a name twice, so a store needs no lock and no conditional write,
// even while two nodes upload at once.
package store

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"lockstep/configs"
)

// Errors of Get that concern one object, while the store itself may be healthy.
var (
	ErrNotFound = errors.New("the store does not have it")
	// ErrUnreadable is returned for a bad sector, and for an object in an archive class.
	ErrUnreadable = errors.New("the store cannot read it")
)

// Store is safe for concurrent use. Every call returns when its context ends. Object names are slash-separated paths.
type Store interface {
	// Put returns when the object is durable. After an error the object may exist, and Put may still be reading data.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns a byte range of an object. The result is short at the object's end.
	Get(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// List visits the objects below a folder, or all for "".
	List(ctx context.Context, folder string, visit func(name string, size int64)) error
	// Delete also succeeds if the object does not exist.
	Delete(ctx context.Context, name string) error
}

// New returns the store of backup.to. It does not contact it yet.
func New(cfg configs.Backup) Store {
	if rest, ok := strings.CutPrefix(cfg.To, configs.S3Scheme); ok {
		bucket, prefix, _ := strings.Cut(rest, "/")
		return newS3(bucket, prefix, cfg.S3)
	}
	return NewDirectory(cfg.To)
}

// ID identifies a store by a hash of its location and endpoint.
func ID(cfg configs.Backup) string {
	sum := sha256.Sum256([]byte(strings.TrimRight(cfg.To, "/") + " " + cfg.S3.Endpoint))
	return fmt.Sprintf("%x", sum[:6])
}
