package verify

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lockstep/internal/admin"
	"lockstep/internal/sys/watch"
)

// ErrOtherKeys is returned when the nodes' hashes cannot be compared.
var ErrOtherKeys = errors.New("the nodes do not have the same key for their hashes: one of them has not read the catalog to its end; see lockstep status")

// readPartitions reads every node's partitions, and retries until all nodes use the same HMAC key for their hashes. At the end of
// an upgrade they receive the key at slightly different times.
func (r *run) readPartitions(ctx context.Context) (map[int32]state, error) {
	for waited := time.Duration(0); ; waited += pollInterval {
		fsms, err := r.askPartitions(ctx)
		if err != nil {
			return nil, err
		}
		key, err := commonKey(fsms)
		if err == nil {
			r.key = key
			return fsms, nil
		}
		if waited >= r.cfg.Wait {
			return nil, err
		}
		if !watch.Pause(ctx, pollInterval) {
			return nil, context.Cause(ctx)
		}
	}
}

// commonKey returns the id of the key that all hashes were made with.
func commonKey(fsms map[int32]state) (string, error) {
	key := ""
	seen := false
	for node, st := range fsms {
		for _, i := range st {
			if i.HashKey == admin.UnknownKey {
				return "", fmt.Errorf("node %d: %w", node, ErrOtherKeys)
			}
			if seen && i.HashKey != key {
				return "", ErrOtherKeys
			}
			key = i.HashKey
			seen = true
		}
	}
	return key, nil
}
