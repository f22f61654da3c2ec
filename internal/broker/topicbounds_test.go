package broker

import (
	"testing"

	"lockstep/internal/kafkaconfig"
)

func TestBrokerGetsConfigsWithinBounds(t *testing.T) {
	for _, c := range []struct{ name, asked, want string }{
		{kafkaconfig.SegmentBytes, "14", "33554432"},
		{kafkaconfig.SegmentIndexBytes, "8", "10485760"},
		{kafkaconfig.SegmentIndexBytes, "52428800", "52428800"},
		{kafkaconfig.IndexIntervalBytes, "0", "4096"},
		{kafkaconfig.IndexIntervalBytes, "8192", "8192"},
		{kafkaconfig.IndexIntervalBytes, "2147483647", "1048576"},
		{kafkaconfig.FileDeleteDelayMs, "0", "1000"},
		{kafkaconfig.SegmentMs, "1", "1"},
	} {
		settings := new(Admin).topicSettings(map[string]string{c.name: c.asked})
		onBroker := firstValues(settings)
		if onBroker[c.name] != c.want {
			t.Errorf("%s=%s: the broker gets %s, want %s", c.name, c.asked, onBroker[c.name], c.want)
		}

		replaced := c.asked != c.want
		if Overridden(c.name, c.asked) != replaced {
			t.Errorf("%s=%s: Overridden is not %t", c.name, c.asked, replaced)
		}
		if NeedsSetting(c.name, c.asked) != replaced {
			t.Errorf("%s=%s as the broker's default: NeedsSetting is not %t", c.name, c.asked, replaced)
		}

		onBroker[c.name] = c.asked // as an earlier release has set it
		if sameSettings(onBroker, settings) == replaced {
			t.Errorf("%s=%s on the broker: sameSettings is %t", c.name, c.asked, replaced)
		}
	}
}
