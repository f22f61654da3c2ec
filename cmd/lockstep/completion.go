package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lockstep/internal/admin"
	"lockstep/internal/ops/display"
)

// completionTimeout is how long a key press may wait for a node's response.
const completionTimeout = time.Second

// flagCompletions are the completions by flag. A flag means the same in every command. No
// completion reports an error.
var flagCompletions = map[string]cobra.CompletionFunc{
	"admin-ca":       files("pem", "crt"),
	"admin-cert":     files("pem", "crt"),
	"admin-key":      files("pem", "key"),
	"admin":          offer(defaultAdmin...),
	"broker-config":  files("properties"),
	"command-config": files("properties"),
	"config":         files("yaml", "yml"),
	"data-dir":       directories,
	"dir":            directories,
	"kafka":          directories,
	"log-dir":        directories,
	"log-level":      offer("trace", "debug", "info", "warn", "error"),
	"node":           nodeIDs,
	"output":         offer(outputTable, outputJSON),
	"to":             nodeIDs,
	"topic":          topics,
	"admin-ports":    offer(), "kafka-ports": offer(), "set": offer(),
}

// argCompletions are the completions by the name of the first argument in Use.
var argCompletions = map[string]cobra.CompletionFunc{"TOPIC": topics, "GROUP": groupNames, "NODE": nodeIDs, "ID": nodeIDs, "NODE_ID": nodeIDs, "FOLDER": directories}

// completeAll registers completions for cmd and every command below it.
func completeAll(cmd *cobra.Command) {
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		complete, ok := flagCompletions[f.Name]
		if !ok {
			return
		}
		if err := cmd.RegisterFlagCompletionFunc(f.Name, complete); err != nil {
			panic(fmt.Sprintf("%s --%s: %v", cmd.CommandPath(), f.Name, err)) // cannot happen: the flag exists
		}
	})
	if len(cmd.ValidArgs) == 0 {
		cmd.ValidArgsFunction = argument(cmd)
	}
	for _, sub := range cmd.Commands() {
		completeAll(sub)
	}
}

// argument completes the first argument according to its name in Use.
func argument(cmd *cobra.Command) cobra.CompletionFunc {
	words := strings.Fields(cmd.Use)
	if len(words) < 2 {
		return cobra.NoFileCompletions
	}
	complete, ok := argCompletions[strings.Trim(words[1], "[]<>.")]
	if !ok {
		return cobra.NoFileCompletions
	}
	return func(cmd *cobra.Command, args []string, toComplete string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return cobra.NoFileCompletions(cmd, args, toComplete)
		}
		return complete(cmd, args, toComplete)
	}
}

func offer(words ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
}

func files(extensions ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(extensions, cobra.ShellCompDirectiveFilterFileExt)
}

var directories = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs)

// topics returns the topics that a node knows.
func topics(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return fromNode(cmd, func(ctx context.Context, client *admin.Client, addr string) ([]string, error) {
		infos, err := client.Partitions(ctx, addr)
		var out []string
		for _, i := range infos {
			out = append(out, i.Topic)
		}
		return out, err
	})
}

// nodeIDs returns the members, each with its Kafka address.
func nodeIDs(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	return fromNode(cmd, func(ctx context.Context, client *admin.Client, addr string) ([]string, error) {
		st, _, err := client.Status(ctx, addr)
		var out []string
		for _, n := range st.Nodes {
			out = append(out, strconv.Itoa(int(n.ID))+"\t"+display.Listeners(&n))
		}
		return out, err
	})
}

// fromNode returns the result from the first node that responds.
func fromNode(cmd *cobra.Command, ask func(context.Context, *admin.Client, string) ([]string, error)) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(context.Background(), completionTimeout)
	defer cancel()
	client, err := adminClient(cmd)
	if err != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	defer client.Close()
	for _, addr := range adminAddrs(cmd) {
		if out, err := ask(ctx, client, addr); err == nil {
			slices.Sort(out)
			return slices.Compact(out), cobra.ShellCompDirectiveNoFileComp
		}
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

// adminAddrs returns the value of --admin, which takes one address or several.
func adminAddrs(cmd *cobra.Command) []string {
	if several, err := cmd.Flags().GetStringSlice("admin"); err == nil {
		return several
	}
	if one, err := cmd.Flags().GetString("admin"); err == nil {
		return []string{one}
	}
	return defaultAdmin
}
