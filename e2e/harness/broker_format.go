//go:build e2e

package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// checkpoint is the file that Kafka's storage tool writes beside meta.properties: what
// a new broker knows. It is the same for every broker without users, and the tool is a
// JVM that needs as long as half a start: one run serves them all.
type checkpoint struct {
	mu   sync.Mutex
	data []byte
}

const checkpointFile = "bootstrap.checkpoint"

// format writes what the storage tool would for a broker with an empty disk.
func (c *checkpoint) format(ctx context.Context, b *Broker, conf string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.data == nil {
		if err := b.formatByTool(ctx, conf); err != nil {
			return err
		}
		var err error
		c.data, err = os.ReadFile(filepath.Join(b.DataDir(), checkpointFile))
		if errors.Is(err, os.ErrNotExist) { // Kafka 4.4 writes none, so each of its brokers needs the tool
			return nil
		}
		return err
	}
	if err := os.Mkdir(b.DataDir(), 0o755); err != nil {
		return fmt.Errorf("format the broker's disk: %w", err)
	}
	meta := strings.Join([]string{"version=1", "cluster.id=" + b.clusterID, fmt.Sprintf("node.id=%d", b.NodeID), "directory.id=" + newClusterID()}, "\n") + "\n"
	for name, data := range map[string][]byte{"meta.properties": []byte(meta), checkpointFile: c.data} {
		if err := os.WriteFile(filepath.Join(b.DataDir(), name), data, 0o644); err != nil {
			return fmt.Errorf("format the broker's disk: %w", err)
		}
	}
	return nil
}

// formatByTool lets Kafka's storage tool do it, which also knows users.
func (b *Broker) formatByTool(ctx context.Context, conf string) error {
	args := []string{"format", "-t", b.clusterID, "-c", conf}
	for _, user := range b.Users {
		args = append(args, "--add-scram", user)
	}
	_, err := b.Dist.Tool(ctx, b.Dir, "kafka.tools.StorageTool", args...)
	return err
}
