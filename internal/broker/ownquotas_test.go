package broker

import "testing"

func TestQuotasInTheBrokersSettings(t *testing.T) {
	for _, c := range []struct {
		name, value string
		want        bool
	}{
		{"quota.window.num", "11", false},
		{"quota.consumer.default", "9223372036854775807", false},
		{"quota.consumer.default", "1048576", true},
		{"quota.producer.default", "1048576", true},
		{"client.quota.callback.class", "org.example.Quotas", true},
	} {
		if got := limitsBySettings(map[string]string{c.name: c.value}); got != c.want {
			t.Errorf("%s=%s: %t, want %t", c.name, c.value, got, c.want)
		}
	}
}
