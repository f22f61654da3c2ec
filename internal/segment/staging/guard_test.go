package staging

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/loadedtest"
)

func TestLoadedFoldersAreGuardedFromTheLoadOn(t *testing.T) {
	run(t, func(r *rig) {
		r.key.Name = "payments"
		watch.Pause(r.Context(), 5*time.Second)

		// This test's broker runs as the node's user, so the test needs a folder of another user.
		d := loadedtest.At(r.T, r.broker.Dirs[0], 0)
		d.Run(loadedtest.Chmod + " && rm -r own-0 waiting-0")
		r.fill()
		r.seal()
		r.create()
		watch.Pause(r.Context(), time.Second)
		synctest.Wait()

		if !d.BrokerMayWrite() || r.area.LoadedFolders() != 1 {
			r.Errorf("of %d loaded folders, the broker may write: %t", r.area.LoadedFolders(), d.BrokerMayWrite())
		}
	})
}
