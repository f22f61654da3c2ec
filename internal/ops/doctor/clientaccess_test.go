package doctor

import (
	"slices"
	"testing"

	"lockstep/configs"
)

func TestAdminPortWithoutLoginBesideABrokerWithUsers(t *testing.T) {
	for name, c := range map[string]struct {
		clientServer string
		tokenFile    string
		want         bool
	}{
		"users and no token": {"127.0.0.1:19094", "", true},
		"users and a token":  {"127.0.0.1:19094", "admin.token", false},
		"no users":           {"", "", false},
	} {
		cfg := configs.Default()
		cfg.Broker.ClientServer = c.clientServer
		cfg.Admin.TokenFile = c.tokenFile

		checks := accessChecks(cfg, &brokerSet{})
		if got := slices.ContainsFunc(checks, func(c Check) bool { return c.Name == "admin login" }); got != c.want {
			t.Errorf("%s: doctor warns: %v, want %v", name, got, c.want)
		}
	}
}
