//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// compatMissing is what a Kafka cluster does and Lockstep does not yet. Each is
// tried, so that docs/reference/compat.md stops saying so as soon as it works.
var compatMissing = []*compatFeature{
	{name: "share groups, KIP-932", run: shareGroup},
	{name: "monitors that read __consumer_offsets", run: readConsumerOffsets},
}

// missingGaps say in a newcomer's words what that means and what to do instead.
var missingGaps = []compatGap{
	{
		feature: "share groups, KIP-932", errors: []string{"SHARE_GROUP_HEARTBEAT"},
		why: "Consumers that share partitions like a queue are refused. Use a consumer group, and as many partitions as it has members.",
	},
	{
		feature: "monitors that read __consumer_offsets", errors: []string{"__consumer_offsets"},
		why: "The committed offsets are not in that topic but in Lockstep's catalog, so Burrow, and kminion as it comes, see no groups. Use a monitor that asks the cluster for them: kafka-ui, AKHQ, kafka_exporter, kminion with `scrapeMode: adminApi`, kafkatop, or the `kafkametrics` receiver of the OpenTelemetry Collector.",
	},
}

func shareGroup(ctx context.Context, r *compatRun) error {
	out, err := r.tool(ctx, "", "org.apache.kafka.tools.consumer.ConsoleShareConsumer", "--topic", sharedTopic, "--group", "compat.share",
		"--max-messages", "1", "--timeout-ms", "20000")
	if err == nil && out == "" {
		err = errors.New("it read nothing")
	}
	return r.withLogged(err, "ConsoleShareConsumer")
}

// withLogged adds the cause of an error, which the tool writes to its log only.
func (r *compatRun) withLogged(err error, tool string) error {
	if err == nil {
		return nil
	}
	text, readErr := os.ReadFile(filepath.Join(r.c.Dir, tool+".log"))
	if readErr != nil {
		return errors.Join(err, readErr)
	}
	cause := "its log names no cause"
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "Caused by: ") {
			cause = strings.TrimSpace(line)
		}
	}
	return fmt.Errorf("%w: %s", err, cause)
}

func readConsumerOffsets(ctx context.Context, r *compatRun) error {
	out, err := r.tool(ctx, "", "org.apache.kafka.tools.TopicCommand", "--list")
	if err == nil && !strings.Contains(out, "__consumer_offsets") {
		err = errors.New("the cluster has no topic __consumer_offsets")
	}
	return err
}

// missingMarkdown is the table of what does not work yet. What works, against
// expectation, has no row.
func (ct *compatTable) missingMarkdown() string {
	var b strings.Builder
	b.WriteString("| Not yet | What it means, and what to use instead |\n|---|---|\n")
	for _, f := range ct.features {
		if gap := gapOf(ct.clients[0], f.name); gap != nil && ct.cells[[2]string{ct.clients[0].id(), f.name}] != nil {
			fmt.Fprintf(&b, "| %s | %s |\n", f.name, gap.why)
		}
	}
	return b.String()
}
