//go:build e2e

package harness

import (
	"context"
	"fmt"
	"strconv"
	"strings"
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
				args := append(home.tokenFlag(), "--group", strconv.Itoa(group), "--to", strconv.Itoa(home.ID))
				_, refused := home.CLI(ctx, append([]string{"transfer"}, args...)...)
				return fmt.Errorf("the leaders were %v; a transfer said: %v", leaders, refused) //nolint:errorlint // it may be nil
			}
		}
		return nil
	})
}

// tokenFlag names the admin token of a node whose settings have one.
func (n *Node) tokenFlag() []string {
	for _, setting := range n.Settings {
		if file, ok := strings.CutPrefix(setting, "admin.token_file="); ok {
			return []string{"--token-file", file}
		}
	}
	return nil
}
