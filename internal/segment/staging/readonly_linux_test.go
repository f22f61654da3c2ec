package staging

import (
	"context"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lockstep/internal/broker"
	"lockstep/internal/testkit/stagingtest"
)

// readOnly calls do without the right to write to the log directories, even as root.
func (r *rig) readOnly(do func()) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var all [2]unix.CapUserData
	r.check(unix.Capget(&header, &all[0]))
	fewer := all
	fewer[0].Effective &^= 1 << unix.CAP_DAC_OVERRIDE

	set := func(capabilities [2]unix.CapUserData, mode os.FileMode) {
		r.check(unix.Capset(&header, &capabilities[0]))
		for _, dir := range r.broker.Dirs {
			r.check(os.Chmod(dir, mode))
		}
	}
	set(fewer, 0o555)
	defer set(all, 0o755)
	do()
}

// disklessBroker creates no folders, because the fake broker has no more permissions than the node.
type disklessBroker struct{ *stagingtest.Broker }

func (b disklessBroker) CreateTopic(_ context.Context, name string, partitions int32, _ map[string]string) (broker.TopicInfo, error) {
	return stagingtest.NewTopic(name, partitions), nil
}

func TestStraysOnAReadOnlyMountDoNotBlockATopic(t *testing.T) {
	run(t, func(r *rig) {
		r.fill()
		r.seal()
		r.interrupt(0)
		r.cfg.Enabled, r.cfg.Broker = false, disklessBroker{r.broker}
		r.restart()

		r.readOnly(func() {
			_, err := r.area.CreateTopic(r.Context(), r.key, 3, nil)
			if err == nil || !strings.Contains(err.Error(), "restart the broker") {
				r.Errorf("with folders that the broker would load: %v", err)
			}
		})
		r.broker.Restart()
		r.readOnly(func() { r.create() })

		r.cfg.Broker = r.broker
		r.restart()
		r.finishEmpty()
	})
}
