package staging

import (
	"errors"
	"os"
	"testing"
)

func TestFullDiskFreesTheFiles(t *testing.T) {
	run(t, func(r *rig) {
		r.fill()
		l := r.log(0)
		r.check(appendTo(l, batchAt(3*far, 10)))

		full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
		r.check(errors.Join(err, l.out.file.Close()))
		l.out.file = full

		err = appendTo(l, batchAt(3*far+1, bufferBytes))
		if left := r.broker.Leftovers(); !errors.Is(err, ErrUnusable) || len(left) != len(r.broker.Dirs) {
			r.Errorf("%v, and more than the tags is left: %v", err, left)
		}
		r.wantUnusable("free space")
	})
}
