package main

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/admin/inventory"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/progress"
)

func topicsCommand() *cobra.Command {
	var f adminFlags
	cmd := &cobra.Command{
		Use:     "topics [TOPIC]",
		Aliases: []string{"topic"},
		Short:   "List topics, or the partitions of one",
		Long: `List the topics with their size, rate, leaders and complete replicas. With TOPIC, also list
its partitions.

Sizes are for one replica. Rates are averages over the last 15 seconds. "?" means unknown,
and "-" means none.`,
		Example: `  lockstep topics
  lockstep topics orders -o json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return showInventory(cmd, &f, (*admin.Client).Topics, printTopicList)
			}
			return showInventory(cmd, &f, named((*admin.Client).Topic, args[0]), printTopicDetail)
		},
	}

	f.add(cmd)
	return cmd
}

func printTopicList(w io.Writer, list inventory.TopicList) error {
	table := display.NewTable(w, "TOPIC\tPARTITIONS\tSIZE\tRECORDS/S\tRAFT-GROUPS\tLEADERS\tCOMPLETE\tPROBLEM")
	for _, t := range list.Topics {
		leaders := cmp.Or(display.IDList(t.Leaders), leaderCell(nil, list.Origin))
		complete := fmt.Sprint(t.CompleteCount)
		problem := topicProblem(t)
		if list.Stale { // the nodes that it cannot reach may be fine
			complete = unknownCell
			problem = unknownCell
		}

		fmt.Fprintf(table, "%s\t%d\t%s\t%s\t%s\t%s\t%s/%d\t%s\n", asText(t.Name), t.PartitionCount, sizeCell(t.SizeBytes),
			rateCell(t.RecordsPerSecond), display.IDList(t.RaftGroups), leaders, complete, t.ReplicaCount, problem)
	}
	return table.Flush()
}

func topicProblem(t inventory.Topic) string {
	switch {
	case t.Leaderless > 0:
		return fmt.Sprintf("%d without a leader", t.Leaderless)
	case t.DisksFull:
		return "disks full: producers are refused"
	case t.UnderReplicated > 0:
		return fmt.Sprintf("%d under-replicated", t.UnderReplicated)
	}
	return "-"
}

func printTopicDetail(w io.Writer, t inventory.TopicDetail) error {
	if err := printTopicList(w, inventory.TopicList{Origin: t.Origin, Topics: []inventory.Topic{t.Topic}}); err != nil {
		return err
	}

	table := display.NewTable(w, "\nPARTITION\tRAFT-GROUP\tLEADER\tREPLICAS\tCOMPLETE\tLOG-START\tLOG-END\tSIZE\tRECORDS/S")
	for _, p := range t.Partitions {
		complete := display.Dash(display.IDList(p.Complete))
		if t.Stale {
			complete = unknownCell
		}

		fmt.Fprintf(table, "%d\t%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", p.Partition, p.RaftGroup, leaderCell(p.Leader, t.Origin),
			display.Dash(display.IDList(p.Replicas)), complete, orUnknown(p.StartOffset), orUnknown(p.EndOffset),
			sizeCell(p.SizeBytes), rateCell(p.RecordsPerSecond))
	}
	return table.Flush()
}

func sizeCell(bytes *int64) string {
	if bytes == nil {
		return unknownCell
	}
	return progress.Bytes(*bytes)
}

func rateCell(rate *float64) string {
	switch {
	case rate == nil:
		return unknownCell
	case *rate > 0 && *rate < 10:
		return fmt.Sprintf("%.1f", *rate)
	}
	return fmt.Sprintf("%.0f", *rate)
}

// unknownCellNotes explains the unknown cells of topics that are merely not measured yet.
func unknownCellNotes(result inventoryResult) []string {
	var topics []inventory.Topic
	switch r := result.(type) {
	case inventory.TopicList:
		topics = r.Topics
	case inventory.TopicDetail:
		topics = []inventory.Topic{r.Topic}
	}

	for _, t := range topics {
		if len(result.From().Warnings) == 0 && (t.RecordsPerSecond == nil || t.SizeBytes == nil) {
			return []string{`"?" is not measured yet: a new topic or leader needs about 10 seconds, and a size needs a complete replica`}
		}
	}
	return nil
}
