package main

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os/exec"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/ops/setup"
)

// errFindings ends doctor with exit code 1. The output has the findings.
var errFindings = errors.New("errors were found: follow the lines that begin with next, then run doctor again")

const doctorHelp = `Check a node's environment, before the node starts or while it runs. Each finding says what is
wrong, why it matters and what to do. Errors come first, then warnings, and then the checks that
could not be made, which are marked as unknown. The last line counts the passed checks, and
--verbose lists them. The exit code is 1 if there is an error, and otherwise 0.

To prepare an upgrade, install the new release, and run its doctor on each machine while the old
nodes still run. Run it again when all nodes are upgraded.

The checks cover likely mistakes in the settings, the broker's settings and quotas, topics from
before Lockstep, ways to bypass the node, disks and fsync latency, DNS names, peers, ports,
limits, certificates, the rights of unauthenticated clients, ACLs that name a host, and SCRAM
users.

Before the node's first start, doctor tests the broker by creating and deleting topics whose names
begin with lockstep-scratch. It changes nothing else. At that stage it sees only the topics of the
node's own broker. With --brokers, it also checks the other nodes' brokers, and reports
conflicting topics.

While the node runs, doctor also checks floating addresses (virtual IPs), the bootstrap name,
clocks, versions, the node's status, and whether the other nodes can reach the node's advertised
addresses. It connects to every advertised address of the cluster as an application would, and
sends a Metadata request. For a listener with TLS or SASL, pass the application's properties with
--command-config. A check that cannot be run is reported as not checked.

On a witness, doctor checks the disk, fsync latency, raft.log_limit_bytes and the round-trip time
to the other nodes. It warns if another node is on the same machine or in the same rack. It does
not connect as an application.

Before a migration (topics.adopt: all), the broker may still be listening on the port that the
node will take over. Doctor finds the broker, reads every topic, and reports what blocks the
migration and how long clients will wait. It saves its progress in the file before-move.gz in
data_dir, so that the next run and the node read only new records. Run it again just before you
restart the broker. On Kafka 4.3 and later, it fails while transactional producers are active,
unless you pass --cut-off and lockstep cut-off can work on this machine.`

func doctorCommand() *cobra.Command {
	var output string
	var verbose bool
	var sets, others []string
	var running doctor.RunningBroker
	report := func(w io.Writer, found []doctor.Finding) error { return doctor.PrintReport(w, found, verbose) }
	cmd := &cobra.Command{
		Use:     "doctor",
		Short:   "Check a node's environment, before it starts and while it runs",
		Long:    doctorHelp,
		Example: "  sudo lockstep doctor\n  sudo lockstep doctor --verbose --command-config client.properties",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			effective, err := loadToCheck(cmd, sets)
			if err != nil {
				return err
			}
			cfg := effective.Config
			ctx, cancel := interruptible()
			defer cancel()
			if found := doctor.CheckFileAccess(ctx, cfg); found != nil {
				return failed(showFindings(cmd.OutOrStdout(), output, cfg, found, report))
			}
			denied := doctor.ExamineUnitRights(ctx, effective)
			show := func(found []doctor.Finding) error {
				return showFindings(cmd.OutOrStdout(), output, cfg, append(denied, found...), report)
			}
			return examineMachine(ctx, cmd, effective, &running, others, show)
		},
	}
	configFlag(cmd, ownFileUsage)
	cmd.Flags().StringArrayVar(&sets, "set", nil, "override a setting, for example --set raft.groups=1 (may be repeated)")
	cmd.Flags().StringSliceVar(&others, "brokers", nil, "brokers of other nodes, for example 2=HOST:PORT,3=HOST:PORT, with the same credentials")
	cmd.Flags().StringVar(&running.Addr, "broker", "", "before the migration: the HOST:PORT at which the broker still serves its clients")
	cmd.Flags().StringVar(&running.CommandConfig, "command-config", "", "client properties for TLS and SASL, as for Kafka's tools; "+
		"before the migration, use a super user's")
	cmd.Flags().BoolVar(&running.WillCutOff, "cut-off", false, "before the migration: assume that lockstep cut-off will stop the "+
		"broker, as lockstep migrate and move.sh do")
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "also list the checks that have passed")
	outputFlag(cmd, &output)
	return cmd
}

// examineMachine examines a witness, a broker before its migration, or a node, whichever the machine has.
func examineMachine(ctx context.Context, cmd *cobra.Command, effective configs.Effective, running *doctor.RunningBroker, others []string,
	show func([]doctor.Finding) error) (err error) {
	cfg := effective.Config
	if cfg.Node.Witness {
		return failed(show(doctor.ExamineWitness(ctx, cfg)))
	}
	if _, err := exec.LookPath("docker"); err == nil && running.Addr == "" { // absent inside the node's container
		if running.Addr, running.TLSServerName, err = setup.FindContainer(ctx, container.Docker, cfg, effective.File, running.CommandConfig); err != nil {
			return failed(err)
		}
	}
	bc, err := running.ConfigIfMigrationPending(ctx, cfg)
	if err != nil {
		return err
	}
	if bc == nil {
		found, err := doctor.Examine(ctx, cfg, others, running.CommandConfig)
		if err != nil {
			return failed(err)
		}
		return failed(show(append(doctor.ExamineBrokerUnit(cfg, effective.File), found...)))
	}
	running.InContainer = setup.MovesContainer(cfg, effective.File)
	running.CheckCutOff = func(ctx context.Context) error { return tryCutOff(ctx, effective) }
	found, err := running.ExamineBeforeMigration(ctx, cfg, *bc, cmd.ErrOrStderr())
	return failed(cmp.Or(err, show(found)))
}

// showFindings returns errFindings if one of them is an error.
func showFindings(w io.Writer, output string, cfg configs.Config, found []doctor.Finding, asText func(io.Writer, []doctor.Finding) error) error {
	secrets := cfg.Redactor()
	for i := range found {
		f := &found[i]
		for _, text := range []*string{&f.Check, &f.What, &f.Why, &f.Next} {
			*text = secrets.Replace(*text)
		}
	}

	if err := printResult(w, output, found, asText); err != nil {
		return err
	}
	if doctor.HasErrors(found) {
		return errFindings
	}
	return nil
}
