package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/admin/inventory"
)

// What lockstep topics and lockstep groups have in common.

const (
	unknownCell = "?"
	// longestCell bounds a name in a table, because every row is padded to the longest.
	longestCell = 255
)

type inventoryResult interface{ From() inventory.Origin }

// showInventory prints what ask returns for one of the nodes of --admin.
func showInventory[T inventoryResult](cmd *cobra.Command, f *adminFlags,
	ask func(*admin.Client, context.Context, string) (T, error), table func(io.Writer, T) error,
) error {
	return f.withClient(cmd, func(ctx context.Context, client *admin.Client) error {
		result, err := firstCurrent(f.addrs, func(addr string) (T, error) { return ask(client, ctx, addr) })
		if err != nil {
			return err
		}

		w := bufio.NewWriter(cmd.OutOrStdout())
		if f.output == outputJSON {
			return errors.Join(writePrintableJSON(w, result), w.Flush())
		}

		err = errors.Join(table(w, result), w.Flush())
		printWarnings(cmd, result.From().Warnings)
		printWarnings(cmd, unknownCellNotes(result))
		return err
	})
}

// named binds the name of a topic or a group to a method of the client.
func named[T any](ask func(*admin.Client, context.Context, string, string) (T, error), name string) func(*admin.Client, context.Context, string) (T, error) {
	return func(c *admin.Client, ctx context.Context, addr string) (T, error) { return ask(c, ctx, addr, name) }
}

// firstCurrent returns the first result that a majority has confirmed, or else a stale one.
func firstCurrent[T inventoryResult](addrs []string, ask func(addr string) (T, error)) (none T, _ error) {
	var stale []T
	var refusal, unreachable error
	for _, addr := range addrs {
		result, err := ask(addr)
		refused, responded := errors.AsType[*admin.ResponseError](err)

		switch {
		case err == nil && !result.From().Stale:
			return result, nil
		case err == nil:
			stale = append(stale, result)
		case responded && refused.Status == http.StatusNotFound:
			return none, refused
		case responded:
			refusal = refused
		default:
			unreachable = errors.Join(unreachable, err)
		}
	}

	switch {
	case len(stale) > 0:
		return stale[0], nil
	case refusal != nil:
		return none, refusal
	}
	return none, unreachable
}

// writePrintableJSON also escapes the control characters that JSON allows in strings, because terminals obey some.
func writePrintableJSON(w io.Writer, v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return err
	}

	return writePrintable(w, append(raw, '\n'))
}

// writePrintable is for text that is JSON already. Its line breaks and tabs stand between the values.
func writePrintable(w io.Writer, raw []byte) error {
	var text strings.Builder
	for _, r := range string(raw) {
		if strconv.IsPrint(r) || r < ' ' {
			text.WriteRune(r)
			continue
		}

		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&text, `\u%04x`, unit)
		}
	}

	_, err := io.WriteString(w, text.String())
	return err
}

// asText quotes a name that could be taken for something else: no cell, several cells, or a command to the terminal.
func asText(name string) string {
	if short := fmt.Sprintf("%.*s", longestCell, name); short != name {
		return strconv.Quote(short) + "..."
	}

	quoted := strconv.Quote(name)
	if quoted != `"`+name+`"` || name == "" || name == "-" || name == unknownCell || strings.Contains(name, " ") {
		return quoted
	}
	return name
}

func orUnknown[T int | int64](n *T) string {
	if n == nil {
		return unknownCell
	}
	return fmt.Sprint(*n)
}

// leaderCell shows a leader or a coordinator. A stale node cannot tell that there is none.
func leaderCell(id *int32, from inventory.Origin) string {
	switch {
	case id != nil:
		return fmt.Sprint(*id)
	case from.Stale:
		return unknownCell
	}
	return "-"
}
