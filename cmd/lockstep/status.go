package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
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

// statusFlags are the flags that decide the exit code of status.
type statusFlags struct {
	adminFlags
	wait         time.Duration
	ignoreLimits bool
}

func (f *statusFlags) add(cmd *cobra.Command) {
	f.adminFlags.add(cmd)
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
	for _, other := range []string{"wait", "output", "ignore-limits"} {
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
	if err := seen.print(w, f.output); err != nil {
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

// printStatus writes the tables for people.
func printStatus(w io.Writer, st *status.Cluster) error {
	fmt.Fprintln(w, headline(st))
	if err := printSummary(w, st); err != nil {
		return err
	}

	printUnderReplicated(w, &st.Safety)
	printProfiles(w, st)
	printTransactions(w, st.Transactions)
	printShareGroups(w, st.ShareGroups)
	for _, a := range st.Floating {
		fmt.Fprintln(w, "  floating address:", a)
	}
	if st.Backup != nil {
		fmt.Fprintln(w, "  backup:", st.Backup)
		if b := st.Backup; b.ExcludedCount > 0 {
			fmt.Fprintln(w, "  not in the backup:", withoutControls(b.ExcludedText()))
		}
	} else {
		fmt.Fprintln(w, "  backup: none, no node that is up has backup.to")
	}
	fmt.Fprintln(w)
	t := newTable(w, "NODE\tKAFKA\tRAFT\tBROKER\tSTATE\tINCARNATION\tPROBLEM")
	for _, n := range st.Nodes {
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\t%s\t%s\n", n.ID, dash(listeners(&n)), dash(n.Raft),
			brokerText(n.Broker), nodeState(&n), dash(shortID(n.Incarnation)), dash(withoutControls(n.Problem)))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	t = newTable(w, "GROUP\tLEADER\tTERM\tNODE\tROLE\tCOMMIT\tAPPLIED\tBROKER\tLAG\tBEHIND")
	for _, g := range st.Groups {
		group, leader, term := strconv.Itoa(int(g.Group)), dash(leaderID(g.Leader)), strconv.FormatUint(g.Term, 10)
		if len(g.Members) == 0 {
			fmt.Fprintf(t, "%s\t%s\t%s\t-\t-\t-\t-\t-\t-\t-\n", group, leader, term)
		}
		for _, m := range g.Members {
			fmt.Fprintf(t, "%s\t%s\t%s\t%d\t%s\t%d\t%d\t%s\t%d\t%s\n", group, leader, term, m.Node, m.Role, m.Commit, m.Applied, brokerIndex(&m), m.Lag, behind(&m))
			group, leader, term = "", "", "" // only in the first row of a group
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	return printRecovery(w, st)
}

// maxUnderReplicatedShown bounds the partitions that the text names. The JSON has more.
const maxUnderReplicatedShown = 5

func printUnderReplicated(w io.Writer, r *safety.Report) {
	if r.UnderReplicated == 0 {
		return
	}

	fmt.Fprintf(w, "  under-replicated partitions: %d\n", r.UnderReplicated)
	shown := r.Partitions[:min(len(r.Partitions), maxUnderReplicatedShown)]
	for _, p := range shown {
		fmt.Fprintf(w, "    %s  complete on: %s  not on: %s\n", p.Name(), dash(idList(p.Complete)), idList(p.Incomplete))
	}
	if more := r.UnderReplicated - len(shown); more > 0 {
		fmt.Fprintf(w, "    and %d more\n", more)
	}
}

func printShareGroups(w io.Writer, s status.ShareGroups) {
	for _, g := range s.Groups {
		fmt.Fprintf(w, "  share group %q: %d members, lag %d, %d records locked\n", g.Name, g.Members, g.Lag, g.Locks)
	}
	if more := s.Total - len(s.Groups); more > 0 {
		fmt.Fprintf(w, "  %d more share groups: kafka-share-groups.sh lists them\n", more)
	}
}

// printTransactions prints nothing while the node does not know whether transactions are on.
func printTransactions(w io.Writer, t status.Transactions) {
	switch {
	case t.On:
		fmt.Fprintf(w, "  transactions: on, %d open, %d transactional ids\n", t.Open, t.IDs)
	case t.Reason != "":
		fmt.Fprintf(w, "  transactions: off, %d open: %s\n", t.Open, t.Reason)
	}
}

func brokerIndex(m *status.Replica) string {
	if m.Witness {
		return "-"
	}
	return strconv.FormatUint(m.Broker, 10)
}

// behind returns how far a broker is behind, in time and bytes, and when it will have caught up.
func behind(m *status.Replica) string {
	if m.LagSeconds == 0 && m.LagBytes == 0 && m.CatchUpSeconds == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1fs %s%s", m.LagSeconds, mib(m.LagBytes), m.TimeLeft())
}

// printRecovery prints the size of each node's log and the progress of its copies.
func printRecovery(w io.Writer, st *status.Cluster) error {
	fmt.Fprintln(w)
	t := newTable(w, "NODE\tRAFT LOG\tUNFLUSHED/LIMIT\tDISK\tCOPYING\tVERIFIED")
	for _, n := range st.Nodes {
		r := n.Recovery
		if r == nil {
			fmt.Fprintf(t, "%d\t-\t-\t-\t-\t-\n", n.ID)
			continue
		}
		verified := scrubText(r.Scrub)
		if n.Witness {
			verified = "-"
		}
		fmt.Fprintf(t, "%d\t%s\t%s/%s\t%s\t%s\t%s\n", n.ID, mib(r.Log.Bytes), mib(r.Log.Retained), mib(r.Log.Limit),
			mib(r.Log.Disk), copyText(r.Copy), verified)
	}
	return t.Flush()
}

func mib(n int64) string { return fmt.Sprintf("%.0fMiB", float64(n)/(1<<20)) }

// copyText returns the progress of copying: percent, rate and time left.
func copyText(c *announce.CopyReport) string {
	if c == nil {
		return "-"
	}
	return fmt.Sprintf("%.0f%% of %d partitions, %.1fMiB/s, %s", c.Percent, c.Partitions, c.BytesPerSecond/(1<<20), c.TimeLeft())
}

func headline(st *status.Cluster) string {
	health := "healthy"
	if !st.Healthy {
		health = "NOT HEALTHY"
	}
	if len(st.OneCopy) > 0 {
		health += ", one copy"
	}
	if st.Backup != nil && st.Backup.Stopped {
		health += ", BACKUP STOPPED"
	}
	catalog := "no catalog leader"
	if len(st.Groups) > 0 && st.Groups[0].Leader > 0 {
		catalog = fmt.Sprintf("catalog led by node %d", st.Groups[0].Leader)
	}
	return fmt.Sprintf("cluster %s  %s  %s  %s  topics %d  (asked node %d)",
		st.ClusterID, health, catalog, tolerance(st), st.Topics, st.NodeID)
}

// tolerance returns how many more nodes may fail before a partition stops.
func tolerance(st *status.Cluster) string {
	t := st.Tolerance()
	of := fmt.Sprintf("%d/%d nodes", t.Up, len(st.Nodes))

	doubt := ""
	if silent := st.StalePeers(); silent != nil {
		doubt = " by old reports of " + status.NodeList(silent)
	}

	switch {
	case st.AskedIsOutside() && len(st.Nodes) == 1:
		return "this node takes no part yet"
	case t.Spare < 0 && st.AskedIsOutside():
		return "this node takes no part: ask another"
	case t.Spare < 0 && t.AnyMajority:
		return of + ", no majority in some Raft groups"
	case t.Spare < 0:
		return of + ", no majority: nothing can be written"
	case t.Spare == 1:
		return of + ", tolerates 1 failure" + doubt
	}
	return fmt.Sprintf("%s, tolerates %d failures%s", of, t.Spare, doubt)
}

func listeners(n *status.Node) string { return strings.Join(admin.KafkaAddresses(n), ",") }

func brokerText(b status.Broker) string {
	text := b.State
	if b.Kind != "" {
		text += " (" + b.Kind + ")"
	}
	if b.Error != "" {
		text += ": " + withoutControls(b.Error)
	}
	return text
}

func nodeState(n *status.Node) string {
	state := "unreachable"
	if n.Alive {
		state = "alive"
	}
	if n.Excused {
		state += ", excused"
	}
	if n.Drained {
		state += ", drained"
	}
	return state
}

func leaderID(id int32) string {
	if id <= 0 {
		return ""
	}
	return strconv.Itoa(int(id))
}

func shortID(id string) string { return id[:min(len(id), 8)] }
