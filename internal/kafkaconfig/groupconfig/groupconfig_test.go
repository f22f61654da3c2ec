package groupconfig

import "testing"

func TestRead(t *testing.T) {
	c := Config{Brokers: map[string]string{"group.share.min.record.lock.duration.ms": "1000"}}
	for _, tc := range []struct{ name, value, stored string }{
		{LockDuration, " +1000 ", "1000"}, {LockDuration, "999", ""}, {LockDuration, "60001", ""}, {DeliveryLimit, "2.5", ""},
		{Renewal, "FALSE", "false"}, {IsolationLevel, "read_committed", "read_committed"}, {IsolationLevel, "by_duration:P1D", ""},
		{OffsetReset, "by_duration:P1D", "by_duration:P1D"}, {OffsetReset, "none", ""}, {"streams.num.standby.replicas", "3", ""}, {"retention.ms", "1", ""},
		{DeadLetterTopic, " jobs ", "jobs"}, {DeadLetterTopic, "__jobs", ""}, {DeadLetterCopy, "TRUE", "true"}, {DeadLetterCopy, "1", ""},
	} {
		if got, err := c.Read(tc.name, tc.value); got != tc.stored || (err != nil) != (got == "") {
			t.Errorf("%s=%q: %q, %v", tc.name, tc.value, got, err)
		}
	}
	if c.Own = map[string]string{"share" + Heartbeat: "45000"}; c.Check() == nil {
		t.Error("a heartbeat as long as the session passes")
	}
}

func TestOwnThenBrokersThenKafka(t *testing.T) {
	c := Config{Own: map[string]string{DeliveryLimit: "3"}, Brokers: map[string]string{"group." + DeliveryLimit: "7", "group." + MaxLocks: "500"}}
	for name, want := range map[string]string{DeliveryLimit: "3", MaxLocks: "500", LockDuration: "30000", OffsetReset: "latest"} {
		if got := c.Value(name); got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
}

func FuzzLookback(f *testing.F) {
	known := map[string]int64{"P1DT2H3M4.5S": 93_784_500, "pt0s": 0, "PT1H-1M": 3_540_000, "PT0,25S": 250, "P": -1, "P1DT": -1, "-PT1S": -1, "P1Y": -1, "": -1}
	for text := range known {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ms, ok := Lookback("by_duration:" + text)
		if want, is := known[text]; ms < 0 || is && (ok != (want >= 0) || ms != max(want, 0)) {
			t.Errorf("%q: %d, %t", text, ms, ok)
		}
	})
}
