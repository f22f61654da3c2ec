package floating

import (
	"encoding/binary"
	"slices"
	"syscall"
)

// emptyACK returns a TCP segment from a connection's server. Its sequence number is outside the client's window, but for a rare
// chance, so the client responds with an ACK (RFC 9293, section 3.10.7.4).
func emptyACK(c connection) []byte {
	const size, flagACK, window = 20, 0x10, 1024

	segment := make([]byte, size)
	binary.BigEndian.PutUint16(segment, c.Server.Port())
	binary.BigEndian.PutUint16(segment[2:], c.Client.Port())
	segment[12], segment[13] = size/4<<4, flagACK
	binary.BigEndian.PutUint16(segment[14:], window)

	// The pseudo-headers of IPv4 and IPv6 have the same sum.
	summed := slices.Concat(c.Server.Addr().AsSlice(), c.Client.Addr().AsSlice(), []byte{0, syscall.IPPROTO_TCP, 0, size}, segment)
	binary.BigEndian.PutUint16(segment[16:], checksum(summed))
	return segment
}

// checksum is that of RFC 1071, for an even number of bytes.
func checksum(b []byte) uint16 {
	var sum uint32
	for word := range slices.Chunk(b, 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	for sum > 0xffff {
		sum = sum&0xffff + sum>>16
	}
	return ^uint16(sum)
}
