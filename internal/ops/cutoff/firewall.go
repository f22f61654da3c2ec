package cutoff

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	table = "inet lockstep_cut_off"
	// noTable succeeds whether or not the table exists.
	noTable = "add table " + table + "\ndelete table " + table + "\n"

	nftTimeout = 10 * time.Second
)

var errNoNft = errors.New("the program nft (package nftables) is not installed")

// firewall runs nft in the broker's network namespace.
type firewall struct {
	// network is that of the broker's container, or nil. The open file outlives the container, whose process id may be reused.
	network *os.File
}

// dropRules returns a script that replaces the table in one transaction. Only ports in the set are dropped, and they expire.
func dropRules(listeners []socket, open connections) string {
	var ports, rules []string
	for _, from := range open.own {
		rules = append(rules, fmt.Sprintf("%s saddr %s tcp sport %d accept", family(from.Addr()), from.Addr(), from.Port()))
	}
	dropTo := func(s socket) string {
		ports = append(ports, fmt.Sprintf("%d timeout %ds", s.local.Port(), int(lease.Seconds())))
		return fmt.Sprintf("tcp dport %d tcp dport @ports drop", s.local.Port())
	}
	for _, s := range open.elsewhere {
		rules = append(rules, fmt.Sprintf("%s saddr %s tcp sport %d %s", family(s.remote.Addr()), s.remote.Addr(), s.remote.Port(), dropTo(s)))
	}
	for _, l := range listeners {
		rule := dropTo(l)
		if at := l.local.Addr(); !at.IsUnspecified() {
			rule = fmt.Sprintf("%s daddr %s %s", family(at), at, rule)
		}
		rules = append(rules, rule)
	}
	slices.Sort(ports)

	return fmt.Sprintf(`%stable %s {
set ports { type inet_service; flags timeout; elements = { %s }; }
chain input {
type filter hook input priority 0;
%s
}
}
`, noTable, table, strings.Join(slices.Compact(ports), ", "), strings.Join(rules, "\n"))
}

func family(addr netip.Addr) string {
	if addr.Is4() {
		return "ip"
	}
	return "ip6"
}

func (f firewall) remove(ctx context.Context) error {
	if err := f.run(ctx, noTable); err != nil {
		return fmt.Errorf("let the clients in again: %w; the rules expire within %s, and nft delete table %s removes them", err, lease, table)
	}
	return nil
}

func (f firewall) run(ctx context.Context, script string, flags ...string) error {
	nft, err := findNft()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, nftTimeout)
	defer cancel()

	args := slices.Concat(flags, []string{"--file", "-"})
	cmd := exec.CommandContext(ctx, nft, args...)
	if f.network != nil {
		cmd = exec.CommandContext(ctx, "nsenter", append([]string{"--net=/proc/self/fd/3", nft}, args...)...)
		cmd.ExtraFiles = []*os.File{f.network}
	}
	cmd.Stdin = strings.NewReader(script)

	if said, err := cmd.CombinedOutput(); err != nil {
		reason, _, _ := bytes.Cut(bytes.TrimSpace(said), []byte("\n"))
		return fmt.Errorf("run nft: %w: %s", err, reason)
	}
	return nil
}

// findNft also looks in the directories that only root's PATH has on some distributions.
func findNft() (path string, err error) {
	for _, name := range []string{"nft", "/usr/sbin/nft", "/sbin/nft"} {
		if path, err = exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errNoNft
}
