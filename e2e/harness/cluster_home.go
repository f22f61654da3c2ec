//go:build e2e

package harness

import (
	"context"
	"fmt"
	"strconv"
)

// BringLeadersHome transfers each Raft group to its preferred leader, one after the other. A node that has failed repeatedly would
// otherwise get its groups back only after minutes.
func (c *Cluster) BringLeadersHome() {
	c.T.Helper()
	WaitFor(c.T, "each group's leader at home", HealthyWithin, func(ctx context.Context) error {
		leaders, err := c.Leaders(ctx)
		if err != nil {
			return err
		}

		serving := c.Serving()
		for group := range len(leaders) {
			if home := serving[group%len(serving)]; leaders[group] != home.ID {
				_, refused := home.CLI(ctx, "transfer", "--group", strconv.Itoa(group), "--to", strconv.Itoa(home.ID))
				return fmt.Errorf("the leaders were %v; a transfer said: %v", leaders, refused) //nolint:errorlint // it may be nil
			}
		}
		return nil
	})
}
