//go:build e2e

package harness

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
)

// BringLeadersHome transfers each Raft group to its preferred leader. A node that has failed repeatedly would otherwise get its
// groups back only after minutes. The transfers run in parallel, like those that one node's balancer starts together. If they
// ran one after the other, franz-go could refresh its metadata between two of them, and would then wait 5 s for its next refresh.
func (c *Cluster) BringLeadersHome() {
	c.T.Helper()
	WaitFor(c.T, "each group's leader at home", HealthyWithin, func(ctx context.Context) error {
		leaders, err := c.Leaders(ctx)
		if err != nil {
			return err
		}

		serving, pending := c.Serving(), make([]error, len(leaders))
		var transfers sync.WaitGroup
		for group := range len(leaders) {
			if home := serving[group%len(serving)]; leaders[group] != home.ID {
				transfers.Go(func() {
					args := append(home.tokenFlag(), "--group", strconv.Itoa(group), "--to", strconv.Itoa(home.ID))
					_, refused := home.CLI(ctx, append([]string{"transfer"}, args...)...)
					pending[group] = fmt.Errorf("the leaders were %v; a transfer said: %v", leaders, refused) //nolint:errorlint // it may be nil
				})
			}
		}
		transfers.Wait()
		return errors.Join(pending...)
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
