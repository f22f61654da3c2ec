package embedded

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"lockstep/internal/demo/child"
)

// StartChild starts a program that calls Run with Ready set to its standard output and
// Parent to its standard input. It returns the process and the broker's address when the
// broker listens. If ctx ends before that, StartChild kills the process and returns
// ErrNotReady.
func StartChild(ctx context.Context, cmd *exec.Cmd) (p *child.Process, addr string, err error) {
	if _, err := cmd.StdinPipe(); err != nil { // open until this process ends
		return nil, "", fmt.Errorf("start embedded broker: %w", err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, "", fmt.Errorf("start embedded broker: %w", err)
	}
	if p, err = child.Start(cmd); err != nil {
		return nil, "", fmt.Errorf("start embedded broker: %w", err)
	}
	ready := make(chan string, 1)
	go findReadyLine(out, ready)
	select {
	case addr := <-ready:
		return p, addr, nil
	case <-p.Done():
		return nil, "", fmt.Errorf("%w: it ended: %s", ErrNotReady, p.ExitStatus())
	case <-ctx.Done():
		p.Kill()
		return nil, "", fmt.Errorf("%w: %w", ErrNotReady, context.Cause(ctx))
	}
}

// findReadyLine sends the address in the line that Run writes to Ready. It discards all
// other output, so that the child never blocks.
func findReadyLine(out io.Reader, ready chan<- string) {
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if addr, ok := strings.CutPrefix(strings.TrimSpace(lines.Text()), readyPrefix); ok {
			ready <- addr
			break
		}
	}
	_, _ = io.Copy(io.Discard, out) // fails when the child has ended
}
