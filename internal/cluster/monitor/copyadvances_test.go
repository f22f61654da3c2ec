package monitor

import (
	"testing"
	"time"

	"lockstep/internal/cluster/diskspace"
)

func TestOnlyAKnownDiskWithRoomLasts(t *testing.T) {
	for disk, want := range map[*diskspace.Report]bool{
		{}:                    true,
		{FullIn: 7200}:        true,
		{FullIn: 1800}:        false,
		{Low: true}:           false,
		{CopiesWait: true}:    false,
		{BrokerUnknown: true}: false,
		nil:                   false,
	} {
		if got := (&Announcement{Disk: disk}).diskLasts(time.Hour); got != want {
			t.Errorf("%+v lasts: %v", disk, got)
		}
	}
}
