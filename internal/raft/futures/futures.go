// Package futures waits for the results of hashicorp/raft under a context. When the library shuts down, it never completes the
// requests that are still in its queues, so a plain call of Future.Error could block forever.
package futures

import (
	"context"
	"reflect"

	"github.com/hashicorp/raft"
)

// Await makes a request to Raft and returns its error, or the context's cause if the context ends first. In that case the future
// is abandoned, and must not be used.
func Await(ctx context.Context, request func() raft.Future) error {
	responded := make(chan error, 1)
	abandoned := make(chan struct{})
	defer close(abandoned)
	go func() {
		f := request()
		endWith(f, abandoned)
		responded <- f.Error()
	}()

	select {
	case err := <-responded:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// endWith sets the channel that ends a future's Error. The field is exported, but the future's type is not, and Raft sets it
// only for requests of its own.
func endWith(f raft.Future, end chan struct{}) {
	v := reflect.ValueOf(f)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return // it has failed at once
	}
	if field := v.Elem().FieldByName("ShutdownCh"); field.CanSet() {
		field.Set(reflect.ValueOf(end))
	}
}
