package doctor

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/broker"
)

func TestDiskGuardCheck(t *testing.T) {
	usual, dir := configs.Default().Disk.Reserve, t.TempDir()
	for want, c := range map[string]struct {
		reserve  configs.Size
		reported []broker.Disk
		dataDir  string
	}{
		"ok 1024 MiB of the broker's disk stay":                         {usual, []broker.Disk{{Free: 9 << 30, Total: 10 << 30}}, ""},
		"and 1 MiB of the disk of data_dir stay free":                   {configs.MiB, []broker.Disk{{Free: 1 << 20, Total: 2 << 20}}, dir},
		"warning the broker does not report":                            {usual, nil, ""},
		"warning the reserve is 20GiB, above half of the broker's disk": {20 * configs.GiB, []broker.Disk{{Free: 9 << 30, Total: 10 << 30}}, ""},
		"warning the broker's disk has 1 MiB free, and its reserve":     {usual, []broker.Disk{{Free: 9 << 30, Total: 10 << 30}, {Free: 1 << 20, Total: 10 << 30}}, ""},
	} {
		cfg := configs.Default()
		cfg.Disk.Reserve, cfg.DataDir = c.reserve, c.dataDir
		check := diskGuardCheck(cfg, func(context.Context) ([]broker.Disk, error) { return c.reported, nil })
		if got := fmt.Sprint(check.Run(t.Context())); !strings.Contains(got, want) {
			t.Errorf("%s lacks %q", got, want)
		}
	}
}
