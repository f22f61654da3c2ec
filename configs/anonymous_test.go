package configs

import "testing"

func TestServesAnyone(t *testing.T) {
	for name, test := range map[string]struct {
		edit func(*Config)
		want bool
	}{
		"open":                {func(*Config) {}, true},
		"logins":              {func(c *Config) { c.Broker.SecurityProtocol = ProtocolSASLSSL }, false},
		"certificates":        {func(c *Config) { c.SSL.ClientAuth = ClientAuthRequired }, false},
		"allowed clients":     {func(c *Config) { c.AllowedClients = []string{"127.0.0.1"} }, false},
		"clients on loopback": {func(c *Config) { c.Listeners[0].Host = "localhost" }, false},
		"both on loopback": {func(c *Config) {
			c.Listeners[0].Host = "localhost"
			c.Admin.Listen = "127.0.0.1:7501"
		}, true},
	} {
		c := Config{Listeners: []Listener{{Port: 9092}}, Admin: Admin{Listen: "0.0.0.0:7501"}}
		test.edit(&c)
		if got := c.ServesAnyone(); got != test.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
