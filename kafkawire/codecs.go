package kafkawire

import (
	"slices"
	"strings"
)

// Codecs is a set of compression codecs.
type Codecs uint8

// Compressing returns all codecs except "uncompressed".
func Compressing() []int8 { return []int8{codecGzip, codecSnappy, codecLZ4, codecZstd} }

// With returns the set with one more codec.
func (c Codecs) With(codec int8) Codecs { return c | 1<<codec }

// Has reports whether a codec is in the set.
func (c Codecs) Has(codec int8) bool { return c&(1<<codec) != 0 }

// substitute returns the codec that takes the place of those in the set. Every client can read gzip.
func (c Codecs) substitute() int8 {
	if c.Has(codecGzip) {
		return codecNone
	}
	return codecGzip
}

// Names lists the codecs as compression.type names them.
func (c Codecs) Names() (names []string) {
	for _, codec := range Compressing() {
		if c.Has(codec) {
			names = append(names, codecName(codec))
		}
	}
	return names
}

// ParseCodecs reads what Names lists, joined by commas. It ignores unknown names: a later
// build may know more codecs.
func ParseCodecs(names string) (c Codecs) {
	for name := range strings.SplitSeq(names, ",") {
		if codec := slices.Index(codecNames, name); codec > codecNone {
			c = c.With(int8(codec))
		}
	}
	return c
}
