package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/admin"
)

// errNotHealthy ends status with exit code 1. The output has the problems.
var errNotHealthy = errors.New("the cluster is not healthy")

var errNoNode = errors.New("no node responds")

// adminFlags are the flags of every command that asks nodes.
type adminFlags struct {
	addrs  []string
	output string
}

func (f *adminFlags) add(cmd *cobra.Command) {
	outputFlag(cmd, &f.output)
	connectToAny(cmd, &f.addrs)
}

func (f *adminFlags) check() error {
	if len(f.addrs) == 0 {
		return errors.New("--admin: no address given")
	}
	for _, a := range f.addrs {
		if err := checkAdminAddress(a); err != nil {
			return fmt.Errorf("--admin %q: %w", a, err)
		}
	}
	return nil
}

// interruptible returns a context that ends with SIGINT or SIGTERM.
func interruptible() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
}

// ignoreLimitsVariable stands for --ignore-limits.
const ignoreLimitsVariable = "LOCKSTEP_IGNORE_LIMITS"

// statusFlags are the flags that decide the exit code and the output of status.
type statusFlags struct {
	adminFlags
	wait         time.Duration
	ignoreLimits bool
	verbose      bool
}

func (f *statusFlags) add(cmd *cobra.Command) {
	f.adminFlags.add(cmd)
	cmd.Flags().BoolVarP(&f.verbose, "verbose", "v", false, "also show the details that need no action, and the tables of nodes and Raft groups")
	cmd.Flags().DurationVar(&f.wait, "wait", 0, "wait until every node is healthy and every replica is complete, and fail after this time")
	cmd.Flags().BoolVar(&f.ignoreLimits, "ignore-limits", os.Getenv(ignoreLimitsVariable) == "true",
		"succeed even if a limit refuses clients; the default with --wait, or with $"+ignoreLimitsVariable+"=true")
}

func statusCommand() *cobra.Command {
	var f statusFlags
	var ready, strict bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show whether records are safe and clients are served, what is wrong, and what to do",
		Long:  statusHelp,
		Example: `  lockstep status --wait 5m
  lockstep status --verbose
  lockstep status --ready --config /etc/lockstep/lockstep.yaml`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(); err != nil {
				return err
			}
			if err := checkStatusWait(f.wait); err != nil {
				return err
			}
			if strict && !ready {
				return errors.New("--strict needs --ready")
			}
			client, err := f.client(cmd)
			if err != nil {
				return err
			}
			defer client.Close()
			ctx, cancel := interruptible()
			defer cancel()
			if ready {
				return failed(showReady(ctx, client, f.addrs[0], strict, cmd.OutOrStdout()))
			}
			defer noteBypass(cmd)
			if f.wait > 0 {
				f.ignoreLimits = f.ignoreLimits || !cmd.Flags().Changed("ignore-limits")
				return failed(namePeers(cmd, f.awaitHealthy(ctx, client, cmd.OutOrStdout(), cmd.ErrOrStderr())))
			}
			return failed(namePeers(cmd, f.showStatus(ctx, client, cmd.OutOrStdout())))
		},
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&ready, "ready", false, "only ask the first node of --admin whether clients can use it (/readyz)")
	cmd.Flags().BoolVar(&strict, "strict", false, "with --ready: also check that the node can take over from another node "+
		"(/readyz?strict=true)")
	configFlag(cmd, "ask the node that this configuration file describes, using its port and certificate instead of --admin")
	for _, other := range []string{"wait", "output", "ignore-limits", "verbose"} {
		cmd.MarkFlagsMutuallyExclusive("ready", other)
	}
	for _, other := range []string{"admin", "admin-ca", "admin-cert", "admin-key"} {
		cmd.MarkFlagsMutuallyExclusive("config", other)
	}
	return cmd
}

// client returns a client for the nodes of --admin. If a configuration file is given, the
// client is only for that node, whatever its port and the name in its certificate.
func (f *adminFlags) client(cmd *cobra.Command) (*admin.Client, error) {
	file := textFlag(cmd, "config")
	if file == "" {
		c, err := adminClient(cmd)
		return c, failed(err)
	}
	effective, err := configs.LoadEffective(file, nil, os.Environ())
	if err != nil && !configs.IsOnlyBackup(err) {
		return nil, fmt.Errorf("configuration: %w", err)
	}
	cfg := effective.Config
	f.addrs = []string{cfg.Admin.Listen}
	c, err := admin.OwnClient(cfg.Admin)
	if err != nil {
		return nil, failed(err)
	}
	c.CAFile = cfg.Raft.TLS.CAFile
	return c, failed(useTokenFlag(cmd, c))
}

// showReady prints the node's checks. A failed check is an error with that text, which a
// container engine shows with the container's health.
func showReady(ctx context.Context, client *admin.Client, addr string, strict bool, w io.Writer) error {
	text, err := client.Ready(ctx, addr, strict)
	if err == nil {
		_, err = w.Write(text)
	}
	return err
}

func (f *statusFlags) showStatus(ctx context.Context, client *admin.Client, w io.Writer) error {
	seen := anyStatus(ctx, client, f.addrs)
	if err := seen.print(w, f.output, f.verbose); err != nil {
		return err
	}

	if seen.FirstProblem(f.ignoreLimits) != "" {
		return errNotHealthy
	}
	return nil
}

// anyStatus asks the nodes one after the other until one responds.
func anyStatus(ctx context.Context, client *admin.Client, addrs []string) seenStatus {
	var errs []error
	for _, addr := range addrs {
		st, raw, err := client.Status(ctx, addr)
		if err == nil {
			return seenStatus{Cluster: st, raw: raw}
		}
		errs = append(errs, err)
	}
	return seenStatus{err: noNodeError(errs)}
}
