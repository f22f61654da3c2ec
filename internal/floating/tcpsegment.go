package floating

import (
	"encoding/binary"
	"slices"
	"syscall"
)

const (
	flagSYN = 0x02
	flagACK = 0x10

	checksumOffset = 16
)

// synACK returns a segment to which an established connection responds with an ACK, whatever its sequence number (RFC 9293, section
// 3.10.7.4). Linux's connection tracking passes it too, while it drops a plain ACK that is outside the window.
func synACK(c connection) []byte { return emptySegment(c, flagSYN|flagACK) }

// conntrackSYN returns a segment that makes this machine's connection tracking expect the client's ACK. Its checksum is wrong on
// purpose, so that no other machine responds: a reset from a NAT gateway would remove the tracking entry again.
func conntrackSYN(c connection) []byte {
	segment := emptySegment(c, flagSYN)
	segment[checksumOffset] ^= 1
	return segment
}

// emptySegment returns a TCP segment without data, from the connection's server to its client.
func emptySegment(c connection, flags byte) []byte {
	const (
		size   = 20
		window = 1024
	)

	segment := make([]byte, size)
	binary.BigEndian.PutUint16(segment, c.Server.Port())
	binary.BigEndian.PutUint16(segment[2:], c.Client.Port())
	segment[12] = size / 4 << 4
	segment[13] = flags
	binary.BigEndian.PutUint16(segment[14:], window)

	// The pseudo-headers of IPv4 and IPv6 have the same sum.
	summed := slices.Concat(c.Server.Addr().AsSlice(), c.Client.Addr().AsSlice(), []byte{0, syscall.IPPROTO_TCP, 0, size}, segment)
	binary.BigEndian.PutUint16(segment[checksumOffset:], checksum(summed))
	return segment
}

// checksum computes the Internet checksum (RFC 1071) of an even number of bytes.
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
