package broker

import (
	"testing"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/testkit/brokertest"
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

func TestOwnConfigNeverLowersTheIndexLimit(t *testing.T) {
	_, addr := brokertest.New(t)
	a := newAdmin(t, addr)
	ctx := brokertest.Context(t)
	small := map[string]string{kafkaconfig.SegmentIndexBytes: "1024"}
	for topic, own := range map[string]map[string]string{"from-the-topic": small, "from-the-default": nil} {
		if _, err := a.CreateTopic(ctx, topic, 1, small); err != nil {
			t.Fatal(err)
		}
		if _, err := a.SetOwnTopicConfig(ctx, topic, own); err != nil {
			t.Fatal(err)
		}
		if got, err := a.OwnTopicConfig(ctx, topic); err != nil || got[kafkaconfig.SegmentIndexBytes] != "10485760" {
			t.Errorf("%s: %v, %v", topic, got, err)
		}
	}
}
