package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/ops/migrate"
	"lockstep/internal/ops/setup"
)

// brokerUnitCommand has the commands of the units and drop-ins that Lockstep writes. Those outlive an upgrade, so the commands'
// arguments must not change.
func brokerUnitCommand() *cobra.Command {
	guard := &cobra.Command{
		Use:   "guard UNIT",
		Short: "Add Lockstep's lines to the broker's file if they are missing, and check its protections",
		Args:  cobra.ExactArgs(1),
		RunE:  func(cmd *cobra.Command, args []string) error { return failed(guardBroker(cmd, args[0])) },
	}
	configFlag(guard, ownFileUsage)

	record := &cobra.Command{
		Use:   "record",
		Short: "Record the protections of a running broker that has no record, as after an upgrade",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return failed(recordBrokers(cmd)) },
	}
	configFlag(record, ownFileUsage)

	stopNode := &cobra.Command{
		Use:   "stop-node UNIT",
		Short: "Stop the node before the broker, if systemd is about to stop both",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return failed(migrate.StopNodeBefore(cmd.Context(), args[0]))
		},
	}

	cmd := &cobra.Command{Use: "broker-unit", Short: "Commands that systemd runs around the broker", Hidden: true}
	cmd.AddCommand(guard, record, stopNode)
	return cmd
}

func guardBroker(cmd *cobra.Command, unit string) error {
	const refusal = "the broker does not start, because clients might bypass its node: %w\n" +
		"If the broker's file has moved, run lockstep migrate with --unit and --broker-config. " +
		"See docs/start/systemd.md#tools-that-write-serverproperties"

	file, _ := configFile(cmd)
	s, err := setup.ReadBrokerService(file, unit)
	if err != nil {
		return fmt.Errorf(refusal, err)
	}
	cfg, err := configs.Read(file, nil, nil)
	if err != nil && s.IsPrivate() { // a node that runs does not notice a mistake in its file
		return nil
	}
	if err != nil {
		return fmt.Errorf(refusal, err)
	}
	_ = s.RecordStarting(cfg) // a full disk must not stop a broker whose file is right
	changed, err := s.KeepPrivate(cfg)
	if err != nil {
		return fmt.Errorf(refusal, err)
	}

	if changed {
		fmt.Fprintf(cmd.OutOrStdout(), "%q had lost Lockstep's lines, and has them again: see docs/start/systemd.md#tools-that-write-serverproperties\n", s.File)
	}
	return s.KeepProtections(cfg)
}

func recordBrokers(cmd *cobra.Command) error {
	file, _ := configFile(cmd)
	all, err := setup.BrokerServices(file)
	all = slices.DeleteFunc(all, func(s setup.BrokerService) bool { return !s.IsGuarded() })
	if len(all) == 0 {
		return err
	}

	cfg, err := configs.Read(file, nil, nil)
	if err != nil {
		return err
	}
	for _, s := range all {
		err = errors.Join(err, s.RecordRunning(cfg))
	}
	return err
}

// noteBypass adds to status what no node can see, because it may neither read the broker's file nor look at its process.
func noteBypass(cmd *cobra.Command) {
	effective, err := loadEffective(cmd, nil)
	if err != nil {
		return
	}
	if found := doctor.FindBypass(effective.Config, effective.File); found != nil {
		cmd.PrintErrln("\nOn this machine:")
		_ = doctor.Print(cmd.ErrOrStderr(), found) // the status itself decides the exit code
	}
}
