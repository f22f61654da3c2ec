package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// guarded runs its argument, and ends its process group when descriptor 3 is closed at the other
// end. So a step does not outlive this program even after kill -9.
const guarded = `(read -r _ <&3; kill -TERM 0) & exec sh -c "$1" 3<&-`

// narrowing are the variables that would make a step test less than its name says, or another build.
var narrowing = regexp.MustCompile(`^(MAKEFLAGS|MFLAGS|MAKELEVEL|OLD|ONLY|SKIP|QUICK|ON|WRITE|FAULTS|DURATION|BROKER|WITNESS|MUTANT|OLD_CLIENTS\w*|` +
	`LOCKSTEP_\w*BIN|UPGRADE_FROM|ROUNDS|ROWS|MIB|CLIENTS|CUT_OFF|` +
	`E2E_(PAUSES|KAFKA|ROUNDS|KILLS|SLICE|POINT|MUTANT|FAULT|API|AS|BROKER)|(COMPAT|STRANGERS|LOSS|MOVE|CUTOFF)_(ONLY|QUICK|ON|WAY|WRITE|TABLE))=`)

// execute runs a line of the shell in dir until it or ctx ends, and then ends all that it started.
func execute(ctx context.Context, dir, line, log string, grace time.Duration) error {
	out, err := os.Create(log)
	if err != nil {
		return err
	}
	defer out.Close()
	fmt.Fprintln(out, "$", line)
	theirs, ours, err := os.Pipe()
	if err != nil {
		return err
	}
	defer theirs.Close()
	defer ours.Close()
	cmd := exec.Command("sh", "-c", guarded, "sh", line)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = dir, out, out, []*os.File{theirs}
	cmd.Env = slices.DeleteFunc(cmd.Environ(), narrowing.MatchString)
	// A session, since the tests give each node and broker a process group of its own.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := cmd.Start(); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	select {
	case err = <-done:
		endSession(cmd.Process.Pid, grace)
		return err
	case <-ctx.Done():
		endSession(cmd.Process.Pid, grace)
		return errors.Join(ctx.Err(), <-done)
	}
}

// endSession gives the processes of a session time to clean up, and then kills those that are left.
func endSession(id int, grace time.Duration) {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	signalSession(id, syscall.SIGTERM)
	for end := time.Now().Add(grace); len(members(id)) > 0 && time.Now().Before(end); {
		<-tick.C
	}
	// Again and again, for one may just have started another. One that hangs in the kernel is given up.
	for end := time.Now().Add(time.Minute); signalSession(id, syscall.SIGKILL) && time.Now().Before(end); {
		<-tick.C
	}
}

// signalSession says whether the session had a process. Without /proc it reaches the first
// process group alone.
func signalSession(id int, sig syscall.Signal) bool {
	pids := members(id)
	if _, err := os.Stat("/proc/self/stat"); err != nil {
		_ = syscall.Kill(-id, sig) // it may be empty
	}
	for _, pid := range pids {
		_ = syscall.Kill(pid, sig) // it may have ended since
	}
	return len(pids) > 0
}

// members lists the living processes of a session.
func members(id int) (pids []int) {
	entries, _ := os.ReadDir("/proc") // see signalSession
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if session, err := unix.Getsid(pid); err != nil || session != id {
			continue
		}
		// pid (name) state ...; the name may hold anything. Nobody may ever reap a zombie.
		stat, err := os.ReadFile("/proc/" + e.Name() + "/stat")
		if err == nil && !bytes.HasPrefix(stat[bytes.LastIndexByte(stat, ')')+1:], []byte(" Z")) {
			pids = append(pids, pid)
		}
	}
	return pids
}
