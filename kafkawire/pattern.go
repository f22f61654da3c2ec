package kafkawire

import (
	"fmt"
	"regexp"
	"regexp/syntax"
)

const (
	// maxPatternBytes bounds the cost of parsing a pattern.
	maxPatternBytes = 8 << 10
	// maxPatternSize bounds the cost of matching: each character of each name may
	// visit every instruction.
	maxPatternSize = 5000
)

// CompilePattern compiles a client's pattern for whole names, unless it would cost too much.
func CompilePattern(pattern string) (*regexp.Regexp, error) {
	if len(pattern) > maxPatternBytes {
		return nil, fmt.Errorf("it has %d bytes, and at most %d are allowed", len(pattern), maxPatternBytes)
	}
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, err
	}
	if size := programSize(parsed); size > maxPatternSize {
		return nil, fmt.Errorf("with its repetitions written out it has %d elements, and at most %d are allowed", size, maxPatternSize)
	}
	return regexp.Compile(`^(?:` + pattern + `)$`)
}

// programSize estimates the instructions of a compiled expression. To count them, one would
// have to build them all first.
func programSize(re *syntax.Regexp) int {
	if re.Op == syntax.OpLiteral {
		return len(re.Rune)
	}
	size := 1
	for _, sub := range re.Sub {
		size += programSize(sub)
	}
	if re.Op == syntax.OpRepeat {
		size *= max(re.Min, re.Max, 1)
	}
	return size
}
