// Command lockstep runs beside a single-node Kafka broker and makes three of them one
// replicated cluster.
package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"
)

// version is set by the linker.
var version = "dev"

// Exit codes: 0 is success, 1 a failed check or operation, 2 wrong usage.
const (
	exitFailed = 1
	exitUsage  = 2
)

// failure is an error of a command with correct usage.
type failure struct{ err error }

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

func failed(err error) error {
	if err == nil {
		return nil
	}
	return &failure{err}
}

// rootCommand returns the root of all commands. docs/cli and the manual pages are
// generated from it (make cli-docs).
func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:           "lockstep",
		Short:         "Makes single-node Kafka-protocol brokers one replicated cluster",
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.AddCommand(
		initCommand(),
		serveCommand(),
		demoCommand(),
		statusCommand(),
		verifyCommand(),
		doctorCommand(),
		bundleCommand(),
		rebuildCommand(),
		acceptLossCommand(),
		adoptCommand(),
		backupCommand(),
		leaveCommand(),
		recoverCommand(),
		membersCommand(),
		transferCommand(),
		rebalanceCommand(),
		logLevelCommand(),
		versionCommand(),
		embeddedBrokerCommand(),
		manCommand(),
	)
	root.AddCommand(testCommands()...)
	completeAll(root)
	return root
}

// execute runs the command line. For a command that only has subcommands, cobra prints the
// help and succeeds without checking the arguments, so they are checked here.
func execute(root *cobra.Command) (*cobra.Command, error) {
	cmd, err := root.ExecuteC()
	if err == nil && !cmd.Runnable() && !cmd.Flags().Changed("help") {
		err = cobra.NoArgs(cmd, cmd.Flags().Args())
	}
	return cmd, err
}

func main() {
	cmd, err := execute(rootCommand())
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "lockstep:", err)
	if next := nextStep(err); next != "" {
		fmt.Fprintln(os.Stderr, "next:", next)
	}
	if _, ok := errors.AsType[*failure](err); ok {
		os.Exit(exitFailed)
	}
	fmt.Fprintf(os.Stderr, "see %s --help\n", cmd.CommandPath())
	os.Exit(exitUsage)
}
