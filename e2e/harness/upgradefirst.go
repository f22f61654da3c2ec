//go:build e2e

package harness

import (
	"context"
	"fmt"
	"strings"
)

func (n *Node) NamesBothWays(ctx context.Context) error {
	s, err := n.Status(ctx)
	if err != nil {
		return err
	}
	for where, lines := range map[string][]string{"log": n.LogLines("too old"), "status": s.Problems} {
		if said := strings.Join(lines, "\n"); !strings.Contains(said, "stop all nodes") || !strings.Contains(said, SecondRelease[:7]) {
			return fmt.Errorf("its %s says %q", where, said)
		}
	}
	return nil
}
