package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"text/tabwriter"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/apply"
	"lockstep/internal/broker"
	"lockstep/internal/node"
	"lockstep/internal/ops/admin"
	"lockstep/internal/ops/doctor"
)

// errFindings ends doctor with exit code 1. The output has the findings.
var errFindings = errors.New("errors were found: follow the lines that begin with next, then run doctor again")

// doctorRequestTimeout bounds each request to the broker.
const doctorRequestTimeout = 5 * time.Second

func doctorCommand() *cobra.Command {
	var file, output string
	var sets, others []string
	var running runningBroker
	cmd := &cobra.Command{
		Use:   "doctor --config FILE",
		Short: "Check a node's environment, before it starts and while it runs",
		Long: `Check a node's environment, before it starts and while it runs: settings that are probably
mistakes, the broker with its settings and quotas, topics from before lockstep, ways to bypass
the proxy, disks and the duration of an fsync, names, peers, ports, limits and certificates,
what a client without a login may do, ACLs that name a host, and SCRAM users.
While the node runs, the doctor also checks whether the other nodes reach its advertised
addresses, clocks, versions, and the node's own status. It changes nothing, but before the
first start it tests the broker with topics whose names begin with lockstep-scratch, and
deletes them.
Each finding says what is wrong, why it matters and what to do. The exit code is 1 if there is
an error, and 0 if there are only warnings.

Before the first start the doctor only sees the topics of the node's own broker. With --brokers
it also checks the other nodes' brokers, and reports conflicting topics.

On a witness it checks the disk, fsync, raft.log_limit_bytes and the round trip to the other
nodes, and warns if one of them is on the same machine or in the same rack.

With topics.adopt: all, the broker may still run at the port that the node is to take. The doctor
finds it there, reads every topic, and names what stands in the way of the move and how long
clients will wait.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			cfg, err := configs.Load(file, sets, os.Environ())
			if err != nil {
				return fmt.Errorf("configuration: %w", err)
			}
			ctx, cancel := interruptible()
			defer cancel()
			if cfg.Node.Witness {
				return failed(examineWitness(ctx, cfg, output, cmd.OutOrStdout()))
			}
			bc, err := running.find(ctx, cfg)
			if err != nil {
				return err
			}
			if bc == nil {
				return failed(examine(ctx, cfg, others, output, cmd.OutOrStdout()))
			}
			found, err := examineBeforeMove(ctx, cfg, *bc, cmd.ErrOrStderr())
			return failed(cmp.Or(err, showFindings(cmd.OutOrStdout(), output, found)))
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "YAML file with the node's configuration")
	cmd.Flags().StringArrayVar(&sets, "set", nil, "set one key, for example --set raft.groups=1 (may be repeated)")
	cmd.Flags().StringSliceVar(&others, "brokers", nil, "brokers of other nodes, for example 2=HOST:PORT,3=HOST:PORT, with the same credentials")
	cmd.Flags().StringVar(&running.addr, "broker", "", "HOST:PORT at which the broker still serves its clients, before the move")
	cmd.Flags().StringVar(&running.commandConfig, "command-config", "", "TLS and login for that port, as for Kafka's tools")
	outputFlag(cmd, &output)
	return cmd
}

func examine(ctx context.Context, cfg configs.Config, others []string, output string, w io.Writer) error {
	secure, user, err := node.BrokerSecurity(cfg.Broker)
	if err != nil {
		return err
	}
	bc := broker.Config{BootstrapServer: cfg.Broker.BootstrapServer, TLS: secure, SASL: user,
		RequestTimeout: min(cfg.Broker.RequestTimeout, doctorRequestTimeout), Logger: hclog.NewNullLogger()}
	l := &topicLister{self: cfg.Node.ID, peers: len(cfg.Raft.Peers) - 1, admin: cfg.Admin, fresh: neverStarted(cfg.DataDir), own: newBrokerLists(bc)}
	if l.others, err = otherBrokers(others, cfg.Node.ID, cfg.Broker, bc); err != nil {
		return err
	}
	checks := append(doctorChecks(cfg, l), profileCheck(cfg, bc, l.own.Admin))
	found := doctor.Examine(ctx, checks)
	err = l.own.close()
	for _, b := range l.others {
		err = errors.Join(err, b.close())
	}
	if err != nil {
		return err
	}
	return showFindings(w, output, found)
}

// showFindings returns errFindings if one of them is an error.
func showFindings(w io.Writer, output string, found []doctor.Finding) error {
	if err := printResult(w, output, found, printFindings); err != nil {
		return err
	}
	if doctor.Bad(found) {
		return errFindings
	}
	return nil
}

func advertisedAddresses(cfg configs.Config) (all []string) {
	for _, l := range cfg.AdvertisedListeners {
		all = append(all, l.Address())
	}
	return all
}

// machineChecks do not depend on the port at which the broker listens.
func machineChecks(cfg configs.Config, own *broker.Admin) []doctor.Check {
	checks := []doctor.Check{noticeCheck(cfg.Notices(os.Environ()))}
	checks = append(checks, doctor.DiskChecks(cfg.DataDir, cfg.Broker.LogDirs, cfg.Raft.Log.StoreTimeout, int64(cfg.Raft.Log.LogLimitBytes))...)
	checks = append(checks, flushCheck(cfg.Broker, own))
	checks = append(checks, doctor.LimitChecks(cfg.Limits.MaxConnections, int64(cfg.Limits.MemoryBudget))...)
	checks = append(checks, doctor.AddressChecks(advertisedAddresses(cfg), doctorPeers(cfg))...)
	return append(checks, certificateChecks(cfg)...)
}

func doctorChecks(cfg configs.Config, l *topicLister) []doctor.Check {
	ports := map[string]string{"raft.listen": cfg.Raft.Listen, "admin.listen": cfg.Admin.Listen}
	for _, l := range cfg.Listeners {
		ports["listeners "+l.Name] = l.Address()
	}
	user := ""
	if configs.Authenticated(cfg.Broker.SecurityProtocol) {
		user = cfg.Broker.SASL.Username
	}
	checks := doctor.BrokerChecks(l.own.Admin, cfg.Broker.BootstrapServer, user, advertisedAddresses(cfg), int64(cfg.Raft.MaxEntryBytes))
	checks = append(checks, doctor.SameSettingsCheck(l.differences))
	checks = append(checks, doctor.TopicChecks(l.own.Admin, l.list, int64(cfg.Raft.MaxEntryBytes))...)
	checks = append(checks, machineChecks(cfg, l.own.Admin)...)
	checks = append(checks, accessChecks(cfg, l)...)
	if cfg.Admin.ReadableToken() {
		checks = append(checks, doctor.ReadableTokenCheck(cfg.Admin.Listen))
	}
	return append(checks, doctor.RunningCheck(func(ctx context.Context) (*doctor.Running, error) { return askRunning(ctx, cfg.Admin) }, ports))
}

func doctorPeers(cfg configs.Config) (peers []doctor.Peer) {
	for _, p := range cfg.Raft.Peers {
		if p.ID != cfg.Node.ID {
			peers = append(peers, doctor.Peer{ID: p.ID, Address: p.Address})
		}
	}
	return peers
}

func flushCheck(cfg configs.Broker, own *broker.Admin) doctor.Check {
	after := cmp.Or(cfg.TrustAfter, apply.TrustAfter())
	return doctor.FlushCheck(func(ctx context.Context) bool { return len(cfg.LogDirs) > 0 || apply.HasLogDirs(ctx, own) }, after, apply.KernelWriteBack())
}

// ownAdmin returns a client for the node's own admin port, which must show the configured
// certificate.
func ownAdmin(cfg configs.Admin) (*admin.Client, error) {
	if !cfg.TLS.Enabled() {
		return admin.NewClient(nil), nil
	}
	own, err := ownTLS(cfg.TLS.CertFile)
	if err != nil {
		return nil, err
	}
	return admin.NewClient(own), nil
}

// askRunning returns what the node reports, if it runs.
func askRunning(ctx context.Context, cfg configs.Admin) (*doctor.Running, error) {
	client, err := ownAdmin(cfg)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	st, _, err := client.Status(ctx, cfg.Listen)
	if errors.Is(err, admin.ErrUntrustedNode) {
		return nil, fmt.Errorf("%s presents a certificate other than the one in %s, or not a server certificate: %w", cfg.Listen, cfg.TLS.CertFile, err)
	}
	if err != nil {
		return nil, err
	}
	out := &doctor.Running{Problems: st.Problems, Warnings: st.Warnings, Nodes: st.Nodes, Versions: make(map[int32]string)}
	for _, n := range st.Nodes {
		if n.Alive {
			out.Versions[n.ID] = n.Version
		}
	}
	if out.Peers, err = client.Reach(ctx, cfg.Listen); err != nil {
		out.ReachError = err.Error()
	}
	return out, nil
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
