package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// takeTopic are the commands whose --topic may also be the argument, as it is for adopt and rebuild.
var takeTopic = []string{"lockstep verify", "lockstep backup list"}

// otherNames are what other tools call a command. They are only suggested, since most of these commands change something.
var otherNames = map[string][]string{
	"status":  {"health", "info"},
	"members": {"nodes", "brokers"},
	"serve":   {"start", "run"},
	"add":     {"join", "create"},
	"remove":  {"rm", "delete"},
	"discard": {"rm", "delete", "remove"},
	"now":     {"create", "take"},
}

// unifyUsage gives cmd and every command below it the same habits, and the same errors for wrong usage.
func unifyUsage(cmd *cobra.Command) {
	cmd.SuggestFor = otherNames[cmd.Name()]
	cmd.SetFlagErrorFunc(flagError)

	if cmd.Name() == "list" {
		cmd.Aliases = append(cmd.Aliases, "ls")
	}
	if slices.Contains(takeTopic, cmd.CommandPath()) {
		acceptTopicArgument(cmd)
	}
	if cmd.Args != nil && !cmd.Hidden {
		cmd.Args = explainArguments(cmd.Args)
	}

	cmd.InitDefaultHelpFlag()
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "bool" {
			f.Value = plainValue{f.Value}
		}
	})

	for _, sub := range cmd.Commands() {
		unifyUsage(sub)
	}
}

// plainValue hides the method for which pflag prints [=true|false] after a flag. The flag is parsed as before.
type plainValue struct{ pflag.Value }

// addVersionFlag makes --version print what the command version prints. Cobra's own flag needs text/template for that, with
// which the linker keeps every unused method.
func addVersionFlag(root *cobra.Command) {
	asked := root.Flags().Bool("version", false, "print the version")
	root.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) > 0:
			return unknownCommand(cmd, args[0])
		case *asked:
			return versionCommand().RunE(cmd, nil)
		}
		return cmd.Help()
	}
}

func acceptTopicArgument(cmd *cobra.Command) {
	cmd.Use += " [TOPIC]"
	cmd.Args = cobra.MaximumNArgs(1)
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) == 0:
			return nil
		case args[0] == "":
			return errors.New("the topic's name is empty")
		case cmd.Flags().Changed("topic"):
			return errors.New("name the topic once: as the argument, or with --topic")
		}
		return cmd.Flags().Set("topic", args[0])
	}
}

// explainArguments replaces the errors of a check that counts arguments.
func explainArguments(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		err := check(cmd, args)
		if err == nil {
			return nil
		}

		if words := strings.Fields(cmd.Use); len(args) == 0 && len(words) > 1 {
			return fmt.Errorf("%s is missing; %s", strings.TrimSuffix(words[1], "..."), forExample(cmd))
		}
		if len(args) > 0 && cmd.HasAvailableSubCommands() {
			return unknownCommand(cmd, args[0])
		}

		for taken, arg := range slices.Backward(args) {
			if check(cmd, args[:taken]) == nil {
				return fmt.Errorf("unexpected argument %q; %s", arg, forExample(cmd))
			}
		}
		return err
	}
}

func forExample(cmd *cobra.Command) string {
	first, _, _ := strings.Cut(cmd.Example, "\n")
	return "for example: " + strings.TrimSpace(first)
}

// flagError blames a mistyped or missing subcommand rather than its flags, which the parent does not know.
func flagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); len(args) > 0 && cmd.HasAvailableSubCommands() && cmd.ValidateArgs(args) != nil {
		return unknownCommand(cmd, args[0])
	}
	if cmd.CommandPath() == "lockstep backup" {
		return fmt.Errorf("%w; %w", err, errBackupWithoutCommand)
	}
	if !cmd.Runnable() {
		return fmt.Errorf("%q needs one of its commands: %s; without one: %w", cmd.CommandPath(), subcommands(cmd), err)
	}

	flag, unknown := strings.CutPrefix(err.Error(), "unknown flag: --")
	if words := strings.Fields(cmd.Use); unknown && len(words) > 1 && strings.EqualFold(strings.Trim(words[1], "[]."), flag) {
		return fmt.Errorf("%w; the %s is an argument: %s", err, flag, cmd.UseLine())
	}
	return err
}

// unknownCommand has the form of cobra's error, which suggests commands only at the top level.
func unknownCommand(parent *cobra.Command, typed string) error {
	text := fmt.Sprintf("unknown command %q for %q", typed, parent.CommandPath())

	parent.SuggestionsMinimumDistance = 2
	if similar := slices.Compact(parent.SuggestionsFor(typed)); len(similar) > 0 {
		return fmt.Errorf("%s\n\nDid you mean this?\n\t%s", text, strings.Join(similar, "\n\t"))
	}
	return fmt.Errorf("%s; its commands are %s", text, subcommands(parent))
}

func subcommands(parent *cobra.Command) string {
	var names []string
	for _, sub := range parent.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	return strings.Join(names, ", ")
}
