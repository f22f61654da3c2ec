// Package kafkaconf reads the files that configure Kafka's brokers and clients, as Kafka reads them: properties, config
// providers, listeners, JAAS options and keystores. Errors never contain passwords.
package kafkaconf

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"

	"lockstep/internal/sys/smallfile"
)

// Properties are settings by name. The values are trimmed, as by Kafka.
type Properties map[string]string

// Entry is one setting of a file.
type Entry struct {
	Key, Value string
	From, To   int // its bytes in the file, with all its lines and their ends
}

// Read returns the settings of a file. Of two with the same name the last counts.
func Read(path string) (Properties, error) {
	raw, err := smallfile.Read(path)
	if err != nil {
		return nil, err
	}
	entries, err := Parse(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return Collect(entries), nil
}

// Collect returns the last value of each key, trimmed.
func Collect(entries []Entry) Properties {
	p := make(Properties, len(entries))
	for _, e := range entries {
		p[e.Key] = trim(e.Value)
	}
	return p
}

func trim(value string) string { return strings.TrimFunc(value, func(r rune) bool { return r <= ' ' }) }

// List returns the items of a value with commas.
func (p Properties) List(key string) []string { return Split(p[key], ",") }

// Split returns the items of a list, trimmed and without the empty ones.
func Split(list, separator string) (items []string) {
	for item := range strings.SplitSeq(list, separator) {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

const (
	blanks        = " \t\f"
	byteOrderMark = "\xef\xbb\xbf"
)

// Parse reads the format of java.util.Properties. Kafka takes the bytes for ISO 8859-1.
func Parse(raw []byte) ([]Entry, error) {
	if bytes.HasPrefix(raw, []byte("\xff\xfe")) || bytes.HasPrefix(raw, []byte("\xfe\xff")) || bytes.IndexByte(raw, 0) >= 0 {
		return nil, errors.New("this is UTF-16 or not text, and Kafka cannot read it either: save the file as UTF-8")
	}
	var entries []Entry
	var logical []byte
	from := len(raw) - len(bytes.TrimPrefix(raw, []byte(byteOrderMark)))
	at := from
	for number := 1; at < len(raw); number++ {
		line, next := lineAt(raw, at)
		line = bytes.TrimLeft(line, blanks)
		if len(logical) == 0 {
			from = at
		}
		at = next
		if len(logical) == 0 && (len(line) == 0 || line[0] == '#' || line[0] == '!') {
			continue
		}
		continues := (len(line)-len(bytes.TrimRight(line, `\`)))%2 == 1
		logical = append(logical, line...)
		if continues {
			logical = logical[:len(logical)-1]
		}
		if len(logical) == 0 || continues && at < len(raw) {
			continue
		}
		key, value := splitEntry(logical)
		e := Entry{From: from, To: at}
		keyOK := false
		valueOK := false
		e.Key, keyOK = unescape(key)
		if e.Value, valueOK = unescape(value); !keyOK || !valueOK {
			return nil, fmt.Errorf(`line %d: \u must be followed by four hexadecimal digits; write a backslash as \\`, number)
		}
		entries = append(entries, e)
		logical = nil
	}
	return entries, nil
}

// HidesFirstSetting reports whether a file has a byte order mark right before a setting. Parse skips the mark,
// and Java reads it as part of the name.
func HidesFirstSetting(raw []byte) bool {
	entries, _ := Parse(raw) // none if it cannot be read
	return bytes.HasPrefix(raw, []byte(byteOrderMark)) && len(entries) > 0 && entries[0].From == len(byteOrderMark)
}

// lineAt returns a line without its end, and where the next begins.
func lineAt(raw []byte, at int) (line []byte, next int) {
	n := bytes.IndexAny(raw[at:], "\r\n")
	if n < 0 {
		return raw[at:], len(raw)
	}
	if bytes.HasPrefix(raw[at+n:], []byte("\r\n")) {
		return raw[at : at+n], at + n + 2
	}
	return raw[at : at+n], at + n + 1
}

// splitEntry splits at the first =, : or blank that is not escaped.
func splitEntry(line []byte) (key, value []byte) {
	end := 0
	for ; end < len(line) && strings.IndexByte("=:"+blanks, line[end]) < 0; end++ {
		if line[end] == '\\' && end+1 < len(line) {
			end++
		}
	}
	value = bytes.TrimLeft(line[end:], blanks)
	if len(value) > 0 && (value[0] == '=' || value[0] == ':') {
		value = bytes.TrimLeft(value[1:], blanks)
	}
	return line[:end], value
}

const (
	escapeLetters = "tnrf"
	escapedBytes  = "\t\n\r\f"
)

func unescape(raw []byte) (text string, ok bool) {
	units := make([]uint16, 0, len(raw))
	for i := 0; i < len(raw); i++ {
		unit := uint16(raw[i])
		if unit == '\\' && i+1 < len(raw) {
			i++
			unit = uint16(raw[i])
			if letter := strings.IndexByte(escapeLetters, raw[i]); letter >= 0 {
				unit = uint16(escapedBytes[letter])
			} else if unit == 'u' {
				n, err := strconv.ParseUint(string(raw[i+1:min(i+5, len(raw))]), 16, 16)
				if err != nil || i+5 > len(raw) {
					return "", false
				}
				unit = uint16(n)
				i += 4
			}
		}
		units = append(units, unit)
	}
	return string(utf16.Decode(units)), true
}

// Line writes a setting as one line of printable ASCII, without the line's end.
func Line(key, value string) string {
	if value = escape(value, `\`); strings.HasPrefix(value, " ") {
		value = `\` + value
	}
	return escape(key, `\=: #!`) + "=" + value
}

func escape(text, special string) string {
	var b strings.Builder
	for _, unit := range utf16.Encode([]rune(text)) {
		switch {
		case unit == '\n':
			b.WriteString(`\n`)
		case unit < ' ' || unit > '~':
			fmt.Fprintf(&b, `\u%04x`, unit)
		case strings.ContainsRune(special, rune(unit)):
			b.WriteString(`\` + string(rune(unit)))
		default:
			b.WriteByte(byte(unit))
		}
	}
	return b.String()
}
