package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/diskspace"
)

// diskGuardCheck checks that the node can monitor its broker's free disk space, and reports how much space each disk keeps in reserve.
func diskGuardCheck(cfg configs.Config, disks func(context.Context) ([]broker.Disk, error)) Check {
	return Check{"disk.reserve", func(ctx context.Context) []Finding {
		const why = "disks of equal size fill up at the same moment, and all brokers crash"
		if cfg.Disk.Reserve == 0 {
			return []Finding{{Severity: Warning, What: "the reserve is 0, so producers are never refused", Why: why,
				Next: "remove disk.reserve"}}
		}
		reported, err := disks(ctx)
		if len(reported) == 0 {
			for _, dir := range cfg.Broker.LogDirs {
				if d, failed := diskspace.Stat(dir); failed == nil {
					reported = append(reported, broker.Disk(d))
				}
			}
		}
		switch {
		case len(reported) > 0:
			return reserveFindings(cfg, reported)
		case len(cfg.Broker.LogDirs) > 0:
			return unknown("run doctor as the node's user", "the broker does not report its free space, and broker.log_dirs cannot be measured")
		case err != nil:
			return markAdvisesLogDirs(unknown("if the broker does not support DescribeLogDirs, set broker.log_dirs", "%v", err))
		}
		return []Finding{{Severity: Warning, What: fmt.Sprintf("the broker does not report its free space, so only %s is watched",
			cfg.DataDir), Why: why, Next: "set broker.log_dirs", advisesLogDirs: true}}
	}}
}

func reserveFindings(cfg configs.Config, disks []broker.Disk) (found []Finding) {
	var reserves []string
	checkReserve := func(name string, free, reserve int64) {
		reserves = append(reserves, fmt.Sprintf("%d MiB of %s", reserve>>20, name))
		if free < reserve {
			found = append(found, Finding{Severity: Warning, What: fmt.Sprintf("%s has %d MiB free, and its reserve is %d MiB", name, free>>20, reserve>>20),
				Why: "producers are refused while half of the nodes are below their reserve", Next: "free or add space, or lower disk.reserve"})
		}
	}
	for _, d := range disks {
		reserve := cfg.Disk.ReserveOf(d.Total)
		checkReserve("the broker's disk", d.Free, reserve)
		if cfg.Disk != configs.Default().Disk && reserve < int64(cfg.Disk.Reserve) {
			found = append(found, Finding{Severity: Warning,
				What: fmt.Sprintf("the reserve is %v, above half of the broker's disk of %d MiB", cfg.Disk.Reserve, d.Total>>20),
				Why:  "the reserve is capped, so half of that disk stays free", Next: "lower disk.reserve"})
		}
	}
	// Before the first start there may be no data_dir.
	if own, err := diskspace.Stat(cfg.DataDir); err == nil && !slices.ContainsFunc(disks, func(d broker.Disk) bool { return d.Total == own.Total }) {
		checkReserve("the disk of data_dir", own.Free, cfg.Disk.DataDirReserveOf(own.Total))
	}
	if found == nil {
		return ok("%s stay free", strings.Join(slices.Compact(reserves), " and "))
	}
	return slices.Compact(found)
}
