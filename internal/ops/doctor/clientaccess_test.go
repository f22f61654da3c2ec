package doctor

import (
	"context"
	"errors"
	"testing"

	"lockstep/configs"
)

func TestAdminPortWithoutLogin(t *testing.T) {
	for name, c := range map[string]struct {
		clientServer string
		tokenFile    string
		authorizer   string
		errBroker    error
		want         Severity
	}{
		"users and no token":         {clientServer: "127.0.0.1:19094", want: Warning},
		"users and a token":          {clientServer: "127.0.0.1:19094", tokenFile: "admin.token", want: OK},
		"an authorizer and no token": {authorizer: "StandardAuthorizer", want: Warning},
		"an authorizer and a token":  {authorizer: "StandardAuthorizer", tokenFile: "admin.token", want: OK},
		"a broker that is down":      {errBroker: errors.New("down"), want: Unknown},
		"nothing to protect":         {want: OK},
	} {
		cfg := configs.Default()
		cfg.Broker.ClientServer = c.clientServer
		cfg.Admin.TokenFile = c.tokenFile

		found := adminLoginCheck(cfg, func(context.Context) (string, error) { return c.authorizer, c.errBroker }).Run(t.Context())
		if len(found) != 1 || found[0].Severity != c.want {
			t.Errorf("%s: %+v, want %s", name, found, c.want)
		}
	}
}
