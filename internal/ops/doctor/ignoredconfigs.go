package doctor

import (
	"cmp"
	"context"

	"lockstep/internal/adopt/ignored"
	"lockstep/internal/broker"
)

const ignoredCheckName = "configs in use"

// ignoredConfigsCheck reports broker, group and topic configs that Lockstep ignores, and a broker release that has not been tested.
func ignoredConfigsCheck(name string, b *broker.Admin) Check {
	return Check{name, func(ctx context.Context) (out []Finding) {
		names, listErr := b.UserTopicNames(ctx)
		notes, err := ignored.Find(ctx, b, names)
		for _, n := range notes {
			out = append(out, Finding{Severity: Warning, What: n.What,
				Why: "applications may behave differently than when they connect to the broker directly", Next: n.Next})
		}

		if err := cmp.Or(listErr, err); err != nil {
			return append(out, unknown("fix this error, then run doctor again", "not all configs were checked: %v", err)...)
		}
		if out == nil {
			return ok("the cluster honors every setting that the broker lists for itself, its groups and the topics to adopt")
		}
		return out
	}}
}
