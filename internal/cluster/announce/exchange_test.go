package announce

import "testing"

func TestExchangeOf(t *testing.T) {
	yes, no, older := &Announcement{Exchange: new(true)}, &Announcement{Exchange: new(false)}, &Announcement{}
	heard := &Announcement{HeardExchanges: ExchangingNodes(map[int32]*Announcement{1: no, 2: yes})}

	for name, c := range map[string]struct {
		last map[int32]*Announcement
		want ExchangeState
	}{
		"its own word":                 {map[int32]*Announcement{2: yes, 3: older}, ExchangeRunning},
		"its own word beats hearsay":   {map[int32]*Announcement{2: no, 3: heard}, ExchangeNone},
		"only another node heard it":   {map[int32]*Announcement{3: heard}, ExchangeRunning},
		"another node's own exchange":  {map[int32]*Announcement{3: yes}, ExchangeUnknown},
		"nobody has heard it":          {map[int32]*Announcement{1: no, 3: no}, ExchangeUnknown},
		"an older release cannot tell": {map[int32]*Announcement{2: older, 3: no}, ExchangeUnknown},
	} {
		if got := ExchangeOf(2, c.last); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}

	if ids := ExchangingNodes(map[int32]*Announcement{3: heard}); ids != nil {
		t.Errorf("hearsay is passed on: %v", ids)
	}
}
