//go:build e2e

package chaos

import (
	"context"
	"math/rand/v2"
	"syscall"
	"time"

	"lockstep/e2e/harness"
)

// damageFile ends a proxy, changes, cuts or removes a file of its data_dir, and starts it. A node
// that refuses gets its data_dir back when the fault ends. One that runs is judged like any other.
func (x *chaos) damageFile(n *harness.Node) (undo func(), landed func() bool) {
	rnd := rand.New(rand.NewPCG(x.cfg.Seed, uint64(time.Since(x.began).Seconds())))
	// A process that has just started may not handle SIGTERM yet, which makes it a kill too.
	x.down([]syscall.Signal{syscall.SIGKILL, syscall.SIGKILL, syscall.SIGTERM}[rnd.IntN(3)], n.Proc)()
	files := n.Files(x.t)
	if len(files) == 0 { // a new machine that has written nothing yet
		return func() {}, awaited
	}
	d := n.StartDamaged(x.t, files[rnd.IntN(len(files))], harness.FileDamages[rnd.IntN(len(harness.FileDamages))], rnd)
	return func() {
		ctx, cancel := context.WithTimeout(x.t.Context(), healWithin)
		defer cancel()
		refused, err := d.Refused(ctx)
		if err != nil {
			x.l.fatal("%v", err)
		}
		x.t.Logf("        %s; the node refuses: %t", d, refused)
		d.Undo(x.t, refused)
	}, awaited
}
