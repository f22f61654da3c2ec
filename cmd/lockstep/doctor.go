package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/ops/setup"
)

// errFindings ends doctor with exit code 1. The output has the findings.
var errFindings = errors.New("errors were found: follow the lines that begin with next, then run doctor again")

const doctorHelp = `Check a node's environment, before it starts and while it runs: settings that are probably
mistakes, the broker with its settings and quotas, topics from before lockstep, ways to bypass
the proxy, disks and the duration of an fsync, names, peers, ports, limits and certificates,
what a client without a login may do, ACLs that name a host, and SCRAM users.
While the node runs, the doctor also checks whether the other nodes reach its advertised
addresses, floating addresses, the bootstrap name, clocks, versions, and the node's own
status. It changes nothing, but before the
first start it tests the broker with topics whose names begin with lockstep-scratch, and
deletes them.
Each finding says what is wrong, why it matters and what to do. The exit code is 1 if there is
an error, and 0 if there are only warnings.

While the node runs, the doctor connects to every address that the cluster advertises, as an
application would, and asks for Metadata. For a listener with TLS or SASL it needs the
application's properties as --command-config. What it cannot try, it reports as not checked.

Before the first start the doctor only sees the topics of the node's own broker. With --brokers
it also checks the other nodes' brokers, and reports conflicting topics.

On a witness it checks the disk, fsync, raft.log_limit_bytes and the round trip to the other
nodes, and warns if one of them is on the same machine or in the same rack. It does not connect
as an application there.

With topics.adopt: all, the broker may still run at the port that the node is to take. The doctor
finds it there, reads every topic, and names what stands in the way of the move and how long
clients will wait. It saves how far it has read in before-move.gz in data_dir, so that the next
run and the node read only what is new. Run it again just before the broker's restart.
On Kafka 4.3 and later it fails while transactional producers are active, unless you pass
--cut-off and lockstep cut-off can work on this machine.`

func doctorCommand() *cobra.Command {
	var output string
	var sets, others []string
	var running doctor.RunningBroker
	cmd := &cobra.Command{
		Use:     "doctor",
		Short:   "Check a node's environment, before it starts and while it runs",
		Long:    doctorHelp,
		Example: "  sudo lockstep doctor\n  sudo lockstep doctor --command-config client.properties",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			effective, err := loadToCheck(cmd, sets)
			if err != nil {
				return err
			}
			cfg := effective.Config
			ctx, cancel := interruptible()
			defer cancel()
			if found := doctor.WithoutPermissions(ctx, cfg); found != nil {
				return failed(showFindings(cmd.OutOrStdout(), output, cfg, found))
			}
			if cfg.Node.Witness {
				return failed(showFindings(cmd.OutOrStdout(), output, cfg, doctor.ExamineWitness(ctx, cfg)))
			}
			if _, err := exec.LookPath("docker"); err == nil && running.Addr == "" { // absent inside the node's container
				if running.Addr, running.Name, err = setup.FindContainer(ctx, container.Docker, cfg, effective.File, running.CommandConfig); err != nil {
					return failed(err)
				}
			}
			bc, err := running.Find(ctx, cfg)
			if err != nil {
				return err
			}
			if bc == nil {
				found, err := doctor.Examine(ctx, cfg, others, running.CommandConfig)
				if err != nil {
					return failed(err)
				}
				return failed(showFindings(cmd.OutOrStdout(), output, cfg, found))
			}
			running.InContainer = setup.MovesContainer(cfg, effective.File)
			running.CutOff = func(ctx context.Context) error { return tryCutOff(ctx, effective) }
			found, err := running.ExamineBeforeMove(ctx, cfg, *bc, cmd.ErrOrStderr())
			return failed(cmp.Or(err, showFindings(cmd.OutOrStdout(), output, cfg, found)))
		},
	}
	configFlag(cmd, ownFileUsage)
	cmd.Flags().StringArrayVar(&sets, "set", nil, "set one key, for example --set raft.groups=1 (may be repeated)")
	cmd.Flags().StringSliceVar(&others, "brokers", nil, "brokers of other nodes, for example 2=HOST:PORT,3=HOST:PORT, with the same credentials")
	cmd.Flags().StringVar(&running.Addr, "broker", "", "HOST:PORT at which the broker still serves its clients, before the move")
	cmd.Flags().StringVar(&running.CommandConfig, "command-config", "", "a client's TLS and login, as for Kafka's tools; before the move, those of a super user")
	cmd.Flags().BoolVar(&running.WillCutOff, "cut-off", false, "before the move: the broker will be stopped by lockstep cut-off, as move.sh does")
	outputFlag(cmd, &output)
	return cmd
}

// showFindings returns errFindings if one of them is an error.
func showFindings(w io.Writer, output string, cfg configs.Config, found []doctor.Finding) error {
	secrets := cfg.Redactor()
	for i := range found {
		f := &found[i]
		for _, text := range []*string{&f.Check, &f.What, &f.Why, &f.Next} {
			*text = secrets.Replace(*text)
		}
	}

	if err := printResult(w, output, found, printFindings); err != nil {
		return err
	}
	if doctor.Bad(found) {
		return errFindings
	}
	return nil
}

func printFindings(w io.Writer, found []doctor.Finding) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, f := range found {
		fmt.Fprintf(t, "%s\t%s\t%s\n", f.Severity, f.Check, f.What)
		if f.Why != "" {
			fmt.Fprintf(t, "\t\twhy: %s\n", f.Why)
		}
		if f.Next != "" {
			fmt.Fprintf(t, "\t\tnext: %s\n", f.Next)
		}
	}
	return t.Flush()
}
