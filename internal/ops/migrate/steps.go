package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"

	"lockstep/internal/sys/failpoint"
)

// afterStep is where a test kills the command.
const afterStep failpoint.Point = "procedure.step"

var (
	errInterrupted = errors.New("interrupted")
	errDeclined    = errors.New("not confirmed, so the broker and its clients are not affected: answer yes, or pass --yes")
)

// Console is the operator's terminal.
type Console struct {
	Out, Progress io.Writer
	// Confirm asks a question. Only yes counts.
	Confirm func(question string) bool
}

func (c Console) say(format string, args ...any) { fmt.Fprintf(c.Out, format+"\n", args...) }

// step is a part of a command. Repeating it does no harm.
type step struct {
	title string // empty if the step is too short to mention
	do    func(context.Context) error
}

// run stops at the first error or interrupt.
func (c Console) run(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		if ctx.Err() != nil {
			return errInterrupted
		}
		if s.title != "" {
			c.say("%s", s.title)
		}
		if err := s.do(ctx); err != nil {
			return err
		}
		failpoint.Hit(afterStep)
	}
	return nil
}
