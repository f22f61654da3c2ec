// Package store keeps the backup's objects in a directory or in an S3 bucket, behind one interface.
//
// An object is durable when Put returns. The backup never writes a name twice, so a store needs no lock and no conditional write,
// even while two nodes upload at once.
package store

import (
	"context"
	"errors"
	"strings"

	"lockstep/configs"
)

// Get's errors about one object, while the store itself may be healthy.
var (
	ErrNotFound = errors.New("the store does not have it")
	// ErrUnreadable is returned for a bad sector, and for an object in an archive class.
	ErrUnreadable = errors.New("the store cannot read it")
)

// Store is safe for use by many goroutines. Every call returns when its context ends. Names have slashes.
type Store interface {
	// Put returns when the object is durable. After an error the object may exist, and Put may still be reading data.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns a byte range of an object. The result is short at the object's end.
	Get(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// List visits the objects below a folder, or all for "".
	List(ctx context.Context, folder string, visit func(name string, size int64)) error
	// Delete succeeds for an object that is not there.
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
