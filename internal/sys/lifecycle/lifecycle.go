// Package lifecycle starts components in one order, and stops them in the reverse order.
package lifecycle

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// Stack is a list of steps, in which a component comes after those that it uses. Add all steps before Open. The zero value is empty.
type Stack struct {
	opens  []func() error
	closes []func() error
}

// Component starts and stops its own goroutines. Its Close must work without a call of Open.
type Component interface {
	Open()
	Close()
}

// Go adds functions that run in their own goroutines from Open until Close cancels their context. They are stopped together. Open
// does not wait for them to begin, so anything that a later step relies on belongs in OnOpen.
func (s *Stack) Go(runs ...func(context.Context)) *Task {
	t := newTask(runs)
	s.add(t.start, t.Stop)
	return t
}

// Add adds a component.
func (s *Stack) Add(c Component) { s.add(c.Open, c.Close) }

func (s *Stack) add(start, stop func()) {
	s.OnOpen(func() error {
		start()
		return nil
	})
	s.OnClose(func() error {
		stop()
		return nil
	})
}

// OnOpen adds a step of Open.
func (s *Stack) OnOpen(f func() error) { s.opens = append(s.opens, f) }

// OnClose adds a step of Close.
func (s *Stack) OnClose(f func() error) { s.closes = append(s.closes, f) }

// Open takes the steps in order, until one fails. Call it at most once, and call Close even after a failure.
func (s *Stack) Open() error {
	for _, f := range s.opens {
		if err := f(); err != nil {
			return err
		}
	}
	return nil
}

// Close takes the steps in reverse order, and waits for each. It includes those that Open has not reached, because a constructor
// may have opened files already.
func (s *Stack) Close() error {
	var errs []error
	for _, f := range slices.Backward(s.closes) {
		errs = append(errs, f())
	}
	return errors.Join(errs...)
}

// Task is a set of goroutines that share a context.
type Task struct {
	runs    []func(context.Context)
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Start runs functions outside a Stack, until Stop.
func Start(runs ...func(context.Context)) *Task {
	t := newTask(runs)
	t.start()
	return t
}

func newTask(runs []func(context.Context)) *Task {
	ctx, cancel := context.WithCancel(context.Background())
	return &Task{runs: runs, ctx: ctx, cancel: cancel}
}

func (t *Task) start() {
	for _, run := range t.runs {
		t.running.Go(func() { run(t.ctx) })
	}
}

// Cancel ends the context, and does not wait for the goroutines.
func (t *Task) Cancel() { t.cancel() }

// Stop ends the context, and waits for the goroutines. It may be called more than once.
func (t *Task) Stop() {
	t.cancel()
	t.running.Wait()
}
