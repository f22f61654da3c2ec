//go:build e2e

package compat

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/e2e/harness"
)

// recordedTools are commands of Kafka's own tools that need what the features of
// other clients do not: permissions, quotas, replicas and disks.
var recordedTools = []string{
	"org.apache.kafka.tools.AclCommand --add --allow-principal User:alice --operation READ --topic read",
	"org.apache.kafka.tools.AclCommand --list --topic read",
	"org.apache.kafka.tools.AclCommand --remove --force --allow-principal User:alice --operation READ --topic read",
	"kafka.admin.ConfigCommand --alter --add-config request_percentage=200 --entity-type users --entity-name alice",
	"kafka.admin.ConfigCommand --describe --entity-type clients --entity-name app",
	"org.apache.kafka.tools.LogDirsCommand --describe --topic-list read",
	"org.apache.kafka.tools.LeaderElectionCommand --election-type preferred --topic read --partition 0",
	"org.apache.kafka.tools.reassign.ReassignPartitionsCommand --execute --reassignment-json-file FILE",
	"org.apache.kafka.tools.reassign.ReassignPartitionsCommand --list",
	"org.apache.kafka.tools.consumer.group.ConsumerGroupCommand --delete-offsets --topic read --group " + harness.RecordedGroup,
	"org.apache.kafka.tools.MetadataQuorumCommand describe --status",
	"org.apache.kafka.tools.ClientMetricsCommand --list",
}

// recordTools runs Kafka's tools while they are listened to.
func recordTools(ctx context.Context, t *testing.T, dir, at string) error {
	file := filepath.Join(dir, "reassignment.json")
	err := os.WriteFile(file, []byte(`{"version":1,"partitions":[{"topic":"read","partition":0,"replicas":[1]}]}`), 0o644)
	if err != nil {
		return err
	}
	for _, command := range recordedTools {
		class, rest, _ := strings.Cut(strings.ReplaceAll(command, "FILE", file), " ")
		args := append([]string{"--bootstrap-server", at}, strings.Fields(rest)...)
		if _, err := harness.Kafka(t).Tool(ctx, dir, class, args...); err != nil {
			t.Logf("%s: %.300s", command, err) // offered less, some cannot
		}
	}
	return nil
}
