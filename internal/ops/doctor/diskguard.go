package doctor

import (
	"context"
	"fmt"

	"lockstep/configs"
	"lockstep/internal/broker"
)

// diskGuardCheck says whether the node can see its broker's disks fill.
func diskGuardCheck(cfg configs.Config, disks func(context.Context) ([]broker.Disk, error)) Check {
	return Check{"disk.reserve", func(ctx context.Context) []Finding {
		const why = "three equal disks fill at the same moment, and the brokers die"
		if cfg.Disk.Reserve == 0 {
			return []Finding{{Severity: Warning, What: "it is 0, so producers are never refused", Why: why, Next: "remove disk.reserve"}}
		}
		told, err := disks(ctx)
		switch {
		case len(told) > 0:
			return ok("%d MiB of the broker's disk stay free", cfg.Disk.ReserveOf(told[0].Total)>>20)
		case len(cfg.Broker.LogDirs) > 0:
			return ok("the node measures broker.log_dirs")
		case err != nil:
			return unknown("if the broker does not know DescribeLogDirs, set broker.log_dirs", "%v", err)
		}
		return []Finding{{Severity: Warning, What: fmt.Sprintf("the broker does not tell its free space, so only %s is watched", cfg.DataDir), Why: why, Next: "set broker.log_dirs"}}
	}}
}
