// Package progress measures the progress of long work, and shows it to people. On a terminal it draws a bar.
// Elsewhere it writes a plain line from time to time, so that log files stay readable.
package progress

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
	"unicode"

	"golang.org/x/term"
)

const (
	drawEvery = 200 * time.Millisecond
	lineEvery = 5 * time.Second

	barCells     = 24
	defaultWidth = 80
	// minForETA is the share that must be done before the remaining time is estimated.
	minForETA = 0.02

	clearLine = "\r\x1b[K"
	green     = "\x1b[32m"
	plain     = "\x1b[0m"
)

// Bar shows the progress of one piece of work. It shows nothing before the first
// interval: 200 ms on a terminal, 5 s elsewhere. Any goroutine may call its methods.
// Nothing else may write to its writer until Done.
type Bar struct {
	w     io.Writer
	name  string
	style style
	now   func() time.Time
	began time.Time

	quit chan struct{} // closed by Done
	gone chan struct{} // closed when the goroutine has ended
	once sync.Once

	mu    sync.Mutex
	state state
	drawn bool // the last line of the terminal is a bar
}

// style depends on the writer.
type style struct {
	terminal bool
	color    bool // a terminal without NO_COLOR
	width    func() int
}

// state is the progress of the work.
type state struct {
	done, total int64 // total 0: unknown
	what        string
	steps       bool // done and total count steps of different length
	uneven      bool // the share that is done says nothing of the time left
}

// Start shows the progress of the work called name until Done. On a terminal the bar has
// colours, unless NO_COLOR is set (no-color.org).
func Start(w io.Writer, name string) *Bar {
	b := newBar(w, name, styleOf(w), time.Now)
	every := lineEvery
	if b.style.terminal {
		every = drawEvery
	}
	go b.run(time.Tick(every))
	return b
}

func newBar(w io.Writer, name string, s style, now func() time.Time) *Bar {
	return &Bar{w: w, name: name, style: s, now: now, began: now(), quit: make(chan struct{}), gone: make(chan struct{})}
}

func styleOf(w io.Writer) style {
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) || os.Getenv("TERM") == "dumb" {
		return style{}
	}
	return style{terminal: true, color: os.Getenv("NO_COLOR") == "", width: func() int {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil && width > 0 {
			return width
		}
		return defaultWidth
	}}
}

func (b *Bar) run(tick <-chan time.Time) {
	defer close(b.gone)
	for {
		select {
		case <-tick:
			b.show()
		case <-b.quit:
			return
		}
	}
}

// Set sets how much of total is done (total 0: unknown), and the current activity.
func (b *Bar) Set(done, total int64, what string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state = state{done: done, total: total, what: what}
}

// SetPercent is Set for work whose pace changes. The bar then estimates no time.
func (b *Bar) SetPercent(percent int64, what string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state = state{done: percent, total: 100, what: what, uneven: true}
}

// SetStep sets which of several steps is being done, from 1 up.
func (b *Bar) SetStep(step, of int, what string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state = state{done: int64(step) - 1, total: int64(of), what: what, steps: true}
}

// Printf writes a line of its own above the bar.
func (b *Bar) Printf(format string, args ...any) {
	fmt.Fprintf(b, format+"\n", args...)
}

// Write writes whole lines above the bar.
func (b *Bar) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clear()
	return b.w.Write(p)
}

// Done removes the bar. Nothing is written after it returns. Idempotent.
func (b *Bar) Done() {
	b.once.Do(func() { close(b.quit) })
	<-b.gone
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clear()
}

// clear removes the bar if there is one. The caller holds mu.
func (b *Bar) clear() {
	if b.drawn {
		fmt.Fprint(b.w, clearLine)
		b.drawn = false
	}
}

func (b *Bar) show() {
	b.mu.Lock()
	defer b.mu.Unlock()
	words := b.state.words(b.name, b.now().Sub(b.began))
	if !b.style.terminal {
		fmt.Fprintln(b.w, strings.Join(words, ", "))
		return
	}
	text := words[0] + " " + b.state.bar() + " " + strings.Join(words[1:], "  ")
	limit := max(b.style.width()-1, 0)
	runes := []rune(text)
	if len(runes) > limit {
		text = string(runes[:limit])
	}
	if b.style.color {
		text = strings.Replace(text, "#", green+"#", 1)
		if i := strings.LastIndex(text, "#"); i >= 0 {
			text = text[:i+1] + plain + text[i+1:]
		}
	}
	fmt.Fprint(b.w, clearLine+text)
	b.drawn = true
}

// bar returns the picture of the bar, or "..." if the total is unknown.
func (s state) bar() string {
	if s.total <= 0 {
		return "..."
	}
	cells := int(s.share() * barCells)
	return "[" + strings.Repeat("#", cells) + strings.Repeat("-", barCells-cells) + "]"
}

func (s state) share() float64 { return min(max(float64(s.done)/float64(s.total), 0), 1) }

// words returns the name and the known facts. It replaces control characters, which names
// of topics and errors may contain.
func (s state) words(name string, elapsed time.Duration) []string {
	out := []string{name}
	switch {
	case s.steps:
		out = append(out, fmt.Sprintf("step %d of %d", s.done+1, s.total))
	case s.total > 0:
		out = append(out, fmt.Sprintf("%.0f%%", s.share()*100))
	}
	if s.what != "" {
		out = append(out, strings.Map(printable, s.what))
	}
	out = append(out, Span(elapsed))
	if s.total > 0 && !s.steps && !s.uneven && s.share() >= minForETA && s.done < s.total {
		if left, known := Left(elapsed, s.share(), 1-s.share()); known {
			out = append(out, TimeLeft(left.Seconds()))
		}
	}
	return out
}

func printable(r rune) rune {
	if unicode.IsControl(r) {
		return ' '
	}
	return r
}
