package main

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/admin/inventory"
	"lockstep/internal/ops/display"
)

func groupsCommand() *cobra.Command {
	var f adminFlags
	cmd := &cobra.Command{
		Use:     "groups [GROUP]",
		Aliases: []string{"group"},
		Short:   "List consumer groups with their lag, or describe one",
		Long: `List the consumer, share and streams groups with their state, members and lag. With GROUP,
also list its members and partitions.

Lag is calculated as in Kafka's tools. A partition without a committed offset has no lag.
"?" means unknown, and "-" means none. For Raft groups, see lockstep status --verbose.`,
		Example: `  lockstep groups
  lockstep groups billing -o json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return showInventory(cmd, &f, (*admin.Client).Groups, printGroupList)
			}
			return showInventory(cmd, &f, named((*admin.Client).Group, args[0]), printGroupDetail)
		},
	}

	f.add(cmd)
	return cmd
}

func printGroupList(w io.Writer, list inventory.GroupList) error {
	table := display.NewTable(w, "GROUP\tTYPE\tSTATE\tMEMBERS\tLAG")
	for _, g := range list.Groups {
		lag := orUnknown(g.Lag)
		if g.OffsetCount != nil && *g.OffsetCount == 0 {
			lag = "-"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", asText(g.Name), g.Type, g.State, orUnknown(g.MemberCount), lag)
	}
	return table.Flush()
}

func printGroupDetail(w io.Writer, g inventory.GroupDetail) error {
	if err := printGroupList(w, inventory.GroupList{Groups: []inventory.Group{g.Group}}); err != nil {
		return err
	}
	if err := printGroupMembers(w, g.Members); err != nil {
		return err
	}
	return printGroupPartitions(w, g)
}

func printGroupMembers(w io.Writer, members []inventory.Member) error {
	if len(members) == 0 {
		return nil
	}

	table := display.NewTable(w, "\nMEMBER\tINSTANCE-ID\tCLIENT-ID\tHOST\tPARTITIONS")
	for _, m := range members {
		instance := "-"
		if m.InstanceID != "" {
			instance = asText(m.InstanceID)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", asText(m.ID), instance, asText(m.ClientID), asText(m.Host), orUnknown(m.PartitionCount))
	}
	return table.Flush()
}

func printGroupPartitions(w io.Writer, g inventory.GroupDetail) error {
	if len(g.Partitions) == 0 {
		return nil
	}

	ids := make(map[int]string, len(g.Members))
	for i, m := range g.Members {
		ids[i] = asText(m.ID)
	}

	table := display.NewTable(w, "\nTOPIC\tPARTITION\tOFFSET\tLOG-START\tLOG-END\tLAG\tMEMBER")
	for _, p := range g.Partitions {
		offset := orUnknown(p.Offset)
		lag := orUnknown(p.Lag)
		if p.Offset == nil && g.OffsetCount != nil {
			offset = "-"
			lag = "-"
		}

		var members []string
		for _, i := range p.Members {
			members = append(members, ids[i])
		}

		fmt.Fprintf(table, "%s\t%d\t%s\t%s\t%s\t%s\t%s\n", asText(p.Topic), p.Partition, offset,
			orUnknown(p.StartOffset), orUnknown(p.EndOffset), lag, display.Dash(strings.Join(members, " ")))
	}
	return table.Flush()
}

// groupNames completes only names that mean nothing to a shell. Any client can choose one.
func groupNames(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return fromNode(cmd, func(ctx context.Context, client *admin.Client, addr string) (names []string, err error) {
		list, err := client.Groups(ctx, addr)
		for _, g := range list.Groups {
			if plainName.MatchString(g.Name) {
				names = append(names, g.Name)
			}
		}
		return names, err
	})
}

var plainName = regexp.MustCompile(`^\w[\w.-]*$`)
