package kafkawire

import "encoding/binary"

// AppendField appends a record's key or value, or that of one of its headers. nil is null.
func AppendField(b, field []byte) []byte {
	if field == nil {
		return binary.AppendVarint(b, -1)
	}
	return append(binary.AppendVarint(b, int64(len(field))), field...)
}

// KeyValuePayload returns the Record.Payload of a record without headers. A nil value makes it a tombstone.
func KeyValuePayload(key, value []byte) []byte {
	return append(AppendField(AppendField(nil, key), value), 0)
}
