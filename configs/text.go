package configs

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// unreadable replaces a byte that is not UTF-8. It is harmless in a comment, but a key or a
// value with it is refused.
const unreadable = string(utf8.RuneError)

// invisible replaces the unusual spaces and invisible characters that web pages and editors
// insert.
var invisible = strings.NewReplacer("\u00a0", " ", "\u202f", " ", "\u200b", "", "\ufeff", "")

// decodeText returns the text of a file as UTF-8. It also accepts the UTF-16 of Windows
// editors, which begins with a byte order mark.
func decodeText(text []byte) string {
	decoded, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), text) // the decoder replaces what it cannot read
	// A Unix tool that appends a newline to UTF-16 leaves half a character at the end.
	whole := strings.TrimSuffix(string(decoded), unreadable)
	return invisible.Replace(strings.ToValidUTF8(whole, unreadable))
}

// syntaxHint finds a common mistake and names its line. The YAML decoder names no line for
// it, or a later one. It returns "" if it finds none.
func syntaxHint(text string) string {
	for i, line := range strings.Split(strings.ReplaceAll(text, "\r\n", "\n"), "\n") {
		indent := line[:len(line)-len(strings.TrimLeft(line, " \t"))]
		switch {
		case strings.HasPrefix(line, "```"):
			return fmt.Sprintf("line %d is the fence of a code block: remove it", i+1)
		case strings.Contains(indent, "\t") && len(indent) < len(line) && line[len(indent)] != '#':
			return fmt.Sprintf("line %d is indented with a tab: use spaces", i+1)
		case strings.ContainsFunc(line, isControl):
			return fmt.Sprintf("line %d holds a control character: type the line again", i+1)
		}
	}
	return ""
}

func isControl(r rune) bool { return r < ' ' && r != '\t' && r != '\r' || r == 0x7f }
