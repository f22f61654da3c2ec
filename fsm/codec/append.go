package codec

import "encoding/binary"

// Flag returns the byte that Reader.Flag reads.
func Flag(on bool) byte {
	if on {
		return 1
	}
	return 0
}

// AppendNumbers writes numbers that are not negative.
func AppendNumbers(b []byte, vs ...int64) []byte {
	for _, v := range vs {
		b = binary.AppendUvarint(b, uint64(v))
	}
	return b
}

// AppendBytes writes what Reader.Sized reads.
func AppendBytes(b, v []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(v))), v...)
}

// AppendString writes what Reader.String reads.
func AppendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// AppendStrings writes what Reader.Strings reads.
func AppendStrings(b []byte, all []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for _, s := range all {
		b = AppendString(b, s)
	}
	return b
}
