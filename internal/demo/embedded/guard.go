package embedded

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxFrame is the largest accepted request. A proxy sends little more than 30 MiB. kfake
// would allocate any size.
const maxFrame = 64 << 20

// frameHead is the size prefix, API key and version.
const frameHead = 8

var errBadFrame = errors.New("not a Kafka request")

// readRequest reads a client's frame with its size field. It checks the size and the API key first, because kfake panics on an
// unknown key and trusts any size.
func readRequest(client io.Reader) ([]byte, error) {
	var head [frameHead]byte
	if _, err := io.ReadFull(client, head[:]); err != nil {
		return nil, err
	}
	rest, err := checkHead(head)
	if err != nil {
		return nil, err
	}

	frame := make([]byte, frameHead+rest)
	_, err = io.ReadFull(client, frame[copy(frame, head[:]):])
	return frame, err
}

// checkHead returns how many bytes of a frame follow its head.
func checkHead(head [frameHead]byte) (rest int, err error) {
	size := int32(binary.BigEndian.Uint32(head[:]))
	if size < frameHead || size > maxFrame {
		return 0, fmt.Errorf("%w: frame of %d bytes", errBadFrame, size)
	}
	key := int16(binary.BigEndian.Uint16(head[4:]))
	version := int16(binary.BigEndian.Uint16(head[6:]))
	req := kmsg.RequestForKey(key)
	if req == nil || version < 0 || version > req.MaxVersion() {
		return 0, fmt.Errorf("%w: API key %d version %d", errBadFrame, key, version)
	}
	return int(size) - (frameHead - 4), nil
}
