// Command lockstep runs beside a single-node Kafka broker and makes three of them one
// replicated cluster.
package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"lockstep/internal/sys/logqueue"
)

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
// generated from it by make docs.
func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "lockstep",
		Short: "Turns single-node Kafka-protocol brokers into one replicated cluster",
		Long: `Turns single-node Kafka-protocol brokers into one replicated cluster.

With one machine, it gives your broker a continuous backup: begin with init, migrate and backup
enable. With three machines, clients also continue when one of them is lost.

Every command that contacts a node accepts the connection flags below, before or after the
command's name. You seldom need them on a node's machine, where the defaults come from the node's
configuration.`,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	connectToAny(root, new([]string)) // for its help, and so that it knows which flags take a value
	addGroup(root, "Set up and run", initCommand(), migrateCommand(), serveCommand(), demoCommand())
	addGroup(root, "Inspect", statusCommand(), topicsCommand(), groupsCommand(), configCommand(), doctorCommand(), verifyCommand(), bundleCommand(), logLevelCommand())
	addGroup(root, "Members and maintenance", membersCommand(), drainCommand(), undrainCommand(), exchangeCommand())
	addGroup(root, "Bring data in and out", adoptCommand(), cutOffCommand(), backupCommand(), restoreCommand(), leaveCommand())
	addGroup(root, "Repair (these can lose records)", rebuildCommand(), savedCommand(), acceptLossCommand(), recoverCommand())
	addGroup(root, "Advanced", floatingCommand(), authorizerCommand(), transferCommand(), rebalanceCommand())
	addGroup(root, otherCommands, versionCommand(), embeddedBrokerCommand(), relayCommand(), brokerUnitCommand(), mirrorCommand(), takeoverCommand(), manCommand())
	root.SetHelpCommandGroupID(otherCommands)
	root.SetCompletionCommandGroupID(otherCommands)
	root.AddCommand(testCommands()...)
	addVersionFlag(root)
	unifyUsage(root)
	completeAll(root)
	setPlumbingHidden(root, true)
	return root
}

const otherCommands = "Other"

// plumbing are the commands that units, scripts and a few runbooks call. The help does not list them, but they have manual pages.
var plumbing = []string{"cut-off", "floating", "transfer"}

func setPlumbingHidden(root *cobra.Command, hidden bool) {
	for _, c := range root.Commands() {
		if slices.Contains(plumbing, c.Name()) {
			c.Hidden = hidden
		}
	}
}

// addGroup adds commands under a heading of the help.
func addGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, c := range commands {
		c.GroupID = title
	}
	root.AddCommand(commands...)
}

// execute runs the command line. For a command that only has subcommands, cobra prints the
// help and succeeds without checking the arguments, so they are checked here.
func execute(root *cobra.Command) (*cobra.Command, error) {
	cmd, err := root.ExecuteC()
	if err == nil && !cmd.Runnable() && !cmd.Flags().Changed("help") && cmd.Flags().NArg() > 0 {
		err = unknownCommand(cmd, cmd.Flags().Arg(0))
	}
	return cmd, err
}

func main() {
	cmd, err := execute(rootCommand())
	code := reportEnd(cmd, redactError(cmd, err))
	if queue, ok := cmd.ErrOrStderr().(*logqueue.Queue); ok {
		queue.Close()
	}
	if code != 0 {
		os.Exit(code)
	}
}

// reportEnd prints a command's error, and returns the exit code.
func reportEnd(cmd *cobra.Command, err error) int {
	if err == nil {
		return 0
	}
	text := fmt.Sprintln("lockstep:", err)
	code := exitFailed
	if next := cmp.Or(afterLeaving(cmd, err), unitAdvice(cmd, err), nextStep(err)); next != "" {
		text += fmt.Sprintln("next:", next)
	}
	if _, ok := errors.AsType[*failure](err); !ok {
		text += fmt.Sprintf("see %s --help\n", cmd.CommandPath())
		code = exitUsage
	}
	cmd.PrintErr(text)
	return code
}
