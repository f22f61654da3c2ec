// Package display writes what the commands show to people: the status, the plan of a restore, and tables.
package display

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode"

	"lockstep/internal/sys/words"
)

// NewTable begins a table whose cells are separated by tabs. The caller flushes it.
func NewTable(w io.Writer, header string) *tabwriter.Writer {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, header)
	return t
}

// IDList joins the ids of nodes or groups with commas.
func IDList[T int32 | uint32](ids []T) string { return strings.Join(words.Each(ids), ",") }

// Dash stands for an empty cell.
func Dash(s string) string { return cmp.Or(s, "-") }

// WithoutControls keeps a peer's or a broker's words on their line, and from steering the terminal.
func WithoutControls(text string) string {
	return strings.Join(strings.FieldsFunc(text, steers), " ")
}

// steers is true of control characters, and of those that are not seen and change how their neighbours are shown.
func steers(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp) }
