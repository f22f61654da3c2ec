package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"lockstep/internal/demo/drill"
	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/ops/verify"
)

// nextSteps say what to do about errors of the system or a library. Lockstep's own errors
// say it themselves. The first match counts.
var nextSteps = []struct {
	cause []error
	next  string
}{
	{[]error{drill.ErrSlow}, "run lockstep status to see which node is missing; the nodes' logs are in the demo's --data-dir"},
	{[]error{verify.ErrOtherCluster}, "pass --admin the nodes of one cluster only"},
	{[]error{verify.ErrNoTopic}, "check the topic's name; lockstep verify without --topic shows all"},
	{[]error{syscall.ECONNREFUSED, syscall.EHOSTUNREACH, syscall.ENETUNREACH},
		"start the node (lockstep serve --config FILE), or set --admin to the admin.listen of a running node"},
	{[]error{io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET},
		"check that --admin is a node's admin.listen, by default port 7501, and neither its Kafka nor its Raft port"},
	{[]error{context.DeadlineExceeded, os.ErrDeadlineExceeded},
		"the request timed out: check the node's log and any firewall"},
	{[]error{syscall.EADDRINUSE},
		"stop the process that listens there (ss -ltnp names it; another lockstep?), or set another address in the configuration or with --set"},
	{[]error{syscall.EADDRNOTAVAIL},
		"use an address that this machine has (ip address lists them), or 0.0.0.0 for all"},
	// None of these advises another path: that would be an empty data_dir, and the node would have forgotten its votes.
	{[]error{syscall.EROFS},
		"the disk of that path is read-only (findmnt --target PATH names it). If dmesg shows errors, repair it and mount it again, " +
			"or replace it: docs/operating/lost-machine.md. Otherwise make the mount writable, or add the path to ReadWritePaths of the systemd unit"},
	{[]error{syscall.EIO},
		"the disk of that path is failing (findmnt --target PATH names it, and dmesg says why): repair it, or replace it: " +
			"docs/operating/lost-machine.md"},
	{[]error{fs.ErrPermission},
		"check the path's permissions and owner, and run the command as a user who may use it"},
	{[]error{syscall.ENOTDIR, syscall.EISDIR, fs.ErrExist},
		"use the correct kind of path: a directory for data_dir and --data-dir, a file for --config"},
	{[]error{fs.ErrNotExist}, "check the path's spelling, and that it exists on this machine"},
	{[]error{syscall.ENOSPC, syscall.EDQUOT}, "free space on that disk, then start again: no acknowledged data is lost"},
	{[]error{syscall.EMFILE, syscall.ENFILE}, "raise the limit of open files (ulimit -n, or LimitNOFILE in a systemd unit)"},
}

// unitAdvice replaces the advice to start a node by hand, if the command has asked the node that systemd runs. Otherwise it returns "".
func unitAdvice(cmd *cobra.Command, failure error) string {
	if !errors.Is(failure, errNoNode) || cmd.Flags().Changed("admin") {
		return ""
	}
	file, _ := configFile(cmd)
	if file == "" {
		return ""
	}

	ctx := context.Background()
	unit := nodeunit.Find(ctx)
	if unit == nil || unit.ConfigFile() != file {
		return ""
	}
	return unit.Advice(ctx)
}

// nextStep returns what to do about an error, "" if there is no general advice.
func nextStep(err error) string {
	if dns, ok := errors.AsType[*net.DNSError](err); ok {
		return "check the spelling of " + dns.Name + " and this machine's DNS, or use the IP address"
	}
	for _, s := range nextSteps {
		for _, cause := range s.cause {
			if errors.Is(err, cause) {
				return s.next
			}
		}
	}
	return ""
}
