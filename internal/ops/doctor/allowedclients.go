package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"lockstep/configs"
)

// limitedTo returns who may connect to a listener, "" if everyone may.
func limitedTo(cfg configs.Config, listener string) string {
	if who, limited := cfg.AllowedAt(listener); limited && !who.Everyone() {
		return who.String()
	}
	return ""
}

// mostOpen returns an unauthenticated listener, preferably one without an allowed_clients entry.
func mostOpen(cfg configs.Config) string {
	public := cfg
	public.Listeners = slices.DeleteFunc(slices.Clone(cfg.Listeners), func(l configs.Listener) bool { return limitedTo(cfg, l.Name) != "" })
	return cmp.Or(withoutLogin(public), withoutLogin(cfg))
}

// withAllowedClients appends a listener's allowed_clients to the findings of c, and downgrades its errors to warnings.
func withAllowedClients(cfg configs.Config, listener string, c Check) Check {
	who := limitedTo(cfg, listener)
	if who == "" {
		return c
	}
	return Check{c.Name, func(ctx context.Context) []Finding {
		found := c.Run(ctx)
		for i := range found {
			found[i].What += fmt.Sprintf("; allowed_clients limits %s to %s", listener, who)
			if found[i].Severity == Error {
				found[i].Severity = Warning
			}
		}
		return found
	}}
}
