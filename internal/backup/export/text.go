package export

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/binary"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"
)

// textSink writes each record as its format says.
type textSink struct {
	out    *bufio.Writer
	format []field
	line   []byte
}

// field appends a part of a record's text.
type field func(dst []byte, r *Record) []byte

const outputBuffer = 256 << 10

// NewJSON returns a Sink that writes one JSON object for each record, with the fields of kcat -J. Where a key, a value or one of
// the headers is not UTF-8, it is in Base64, and a further field says so.
func NewJSON(w io.Writer) Sink {
	return &textSink{out: bufio.NewWriterSize(w, outputBuffer), format: []field{appendJSON}}
}

// NewFormatted returns a Sink that writes each record by a format, as kcat -f does.
func NewFormatted(w io.Writer, format string) (Sink, error) {
	s := &textSink{out: bufio.NewWriterSize(w, outputBuffer)}
	for rest := format; rest != ""; {
		token := rest[:1]
		if token == "%" || token == `\` {
			token = rest[:min(2, len(rest))]
		}
		rest = rest[len(token):]

		f, known := fields[token]
		if !known && (token[0] == '%' || token[0] == '\\') {
			return nil, fmt.Errorf(`%q is not known: write %%t, %%p, %%o, %%T, %%k, %%K, %%s, %%S, %%R, %%h, %%%%, \n, \r, \t or \\`, token)
		} else if !known {
			f = literal(token)
		}
		s.format = append(s.format, f)
	}
	return s, nil
}

var fields = map[string]field{
	"%t": func(dst []byte, r *Record) []byte { return append(dst, r.Topic...) },
	"%p": func(dst []byte, r *Record) []byte { return appendNumber(dst, int64(r.Partition)) },
	"%o": func(dst []byte, r *Record) []byte { return appendNumber(dst, r.Offset) },
	"%T": func(dst []byte, r *Record) []byte { return appendNumber(dst, r.TimestampMs) },
	"%k": func(dst []byte, r *Record) []byte { return append(dst, r.Key...) },
	"%K": func(dst []byte, r *Record) []byte { return appendNumber(dst, length(r.Key)) },
	"%s": func(dst []byte, r *Record) []byte { return append(dst, r.Value...) },
	"%S": func(dst []byte, r *Record) []byte { return appendNumber(dst, length(r.Value)) },
	"%R": func(dst []byte, r *Record) []byte { return binary.BigEndian.AppendUint32(dst, uint32(length(r.Value))) },
	"%h": appendHeaderList,
	"%%": literal("%"),
	`\n`: literal("\n"),
	`\r`: literal("\r"),
	`\t`: literal("\t"),
	`\\`: literal(`\`),
}

func literal(text string) field {
	return func(dst []byte, _ *Record) []byte { return append(dst, text...) }
}

func appendNumber(dst []byte, n int64) []byte { return strconv.AppendInt(dst, n, 10) }

// length is -1 for null.
func length(b []byte) int64 {
	if b == nil {
		return -1
	}
	return int64(len(b))
}

func appendHeaderList(dst []byte, r *Record) []byte {
	for i, h := range r.appendHeaders(nil) {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(append(dst, h.Key...), '=')
		if h.Value == nil {
			dst = append(dst, "NULL"...)
		}
		dst = append(dst, h.Value...)
	}
	return dst
}

func (s *textSink) Begin(context.Context, []Topic) error { return nil }
func (s *textSink) End(context.Context) error            { return s.out.Flush() }

func (s *textSink) Write(_ context.Context, r *Record) error {
	s.line = s.line[:0]
	for _, f := range s.format {
		s.line = f(s.line, r)
	}
	_, err := s.out.Write(s.line)
	return err
}

func appendJSON(dst []byte, r *Record) []byte {
	timestampType := "create"
	if r.LogAppendTime {
		timestampType = "logappend"
	}

	dst = append(append(dst, `{"topic":"`...), r.Topic...) // a topic's name needs no escaping
	dst = appendNumber(append(dst, `","partition":`...), int64(r.Partition))
	dst = appendNumber(append(dst, `,"offset":`...), r.Offset)
	dst = append(append(dst, `,"tstype":"`...), timestampType...)
	dst = appendNumber(append(dst, `","ts":`...), r.TimestampMs)
	dst = appendJSONHeaders(dst, r.appendHeaders(nil))
	dst = appendJSONField(dst, "key", r.Key)
	dst = appendJSONField(dst, "payload", r.Value)
	return append(dst, "}\n"...)
}

func appendJSONField(dst []byte, name string, value []byte) []byte {
	isText := utf8.Valid(value)
	dst = append(append(append(dst, `,"`...), name...), `":`...)
	dst = appendJSONBytes(dst, value, isText)
	if !isText {
		dst = append(append(append(dst, `,"`...), name...), `_encoding":"base64"`...)
	}
	return dst
}

// appendJSONHeaders writes names and values in turn, because a name may be repeated.
func appendJSONHeaders(dst []byte, headers []kgo.RecordHeader) []byte {
	if len(headers) == 0 {
		return dst
	}
	isText := !slices.ContainsFunc(headers, func(h kgo.RecordHeader) bool { return !utf8.ValidString(h.Key) || !utf8.Valid(h.Value) })

	dst = append(dst, `,"headers":[`...)
	for i, h := range headers {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(appendJSONBytes(dst, []byte(h.Key), isText), ',')
		dst = appendJSONBytes(dst, h.Value, isText)
	}
	dst = append(dst, ']')
	if !isText {
		dst = append(dst, `,"headers_encoding":"base64"`...)
	}
	return dst
}

func appendJSONBytes(dst, value []byte, isText bool) []byte {
	switch {
	case value == nil:
		return append(dst, "null"...)
	case isText:
		dst, _ = jsontext.AppendQuote(dst, value) // it fails only for bytes that are not UTF-8
		return dst
	}
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), value), '"')
}
