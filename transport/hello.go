package transport

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// Layout of a handshake, all numbers big-endian:
//
//	opening  magic 4 | protocol 1 | kind 1 | group 4 | length 2 | Hello (JSON)
//	response magic 4 | protocol 1 | status 1        | length 2 | Hello (JSON), or the reason of the refusal
//
// The response has the same layout in every protocol version. So a node that is refused for its
// version can read the reason.
const (
	magic           = "\xf1LKS" // the first byte is neither ASCII (HTTP) nor a TLS record type
	protocolVersion = 2

	maxHello  = 4096 // bytes of an encoded Hello
	maxReason = 1024 // bytes of a refusal's reason
	maxName   = 256  // bytes of each string in a Hello

	openingHeader  = 12
	responseHeader = 8

	statusWelcome = 0
	statusRefused = 1
)

// streamKind is what a connection carries after its handshake.
type streamKind uint8

const (
	kindCalls streamKind = 1 // frames of calls, see frame.go
	kindRaft  streamKind = 2 // messages of one Raft group, see raftcodec.go
)

func (k streamKind) String() string {
	switch k {
	case kindCalls:
		return "calls"
	case kindRaft:
		return "raft"
	default:
		return fmt.Sprintf("kind-%d", uint8(k))
	}
}

// Hello is the first message of each side of a connection.
type Hello struct {
	ClusterID   string `json:"cluster_id"` // must be equal on all nodes
	NodeID      int32  `json:"node_id"`
	Incarnation string `json:"incarnation"` // the random id of data_dir; checked by the Gate
	Groups      int    `json:"groups"`      // number of Raft groups; must be equal on all nodes
	Version     string `json:"version"`     // of the software; checked by the Gate

	// Recovery counts the cluster's forced recoveries after a lost quorum; checked by the Gate.
	Recovery int16 `json:"recovery,omitempty"`
	// Empty is set if the node is not a member of any cluster. Seed distinguishes a member's cluster from other clusters with the
	// same ClusterID. See Config.Unlisted.
	Empty bool   `json:"empty,omitempty"`
	Seed  uint64 `json:"seed,omitempty"`
	// Catalog is the newest version of the catalog whose members the node knows.
	Catalog uint64 `json:"catalog,omitempty"`
	// HasMajority says that the node has been in contact with a majority of its cluster recently.
	HasMajority bool `json:"has_majority,omitempty"`
	// FeatureLevel is the newest feature level that the node supports; checked by the Gate.
	FeatureLevel int `json:"feature_level,omitempty"`
	// Handlers is how many calls of one connection the node handles at once; 0: defaultHandlers. The transport sets it.
	Handlers int `json:"handlers,omitempty"`

	// HeartbeatTimeout is the node's raft.heartbeat_timeout.
	HeartbeatTimeout time.Duration `json:"heartbeat_timeout,omitempty"`
	// ReadLease is how long the node votes for no other leader after it has accepted a leader's request, and
	// the longest lease that it takes as a leader.
	ReadLease time.Duration `json:"read_lease,omitempty"`
}

// validate checks the limits of every Hello, this node's included.
func (h Hello) validate() error {
	switch {
	case h.Recovery < 0:
		return fmt.Errorf("recovery number %d is negative", h.Recovery)
	case h.HeartbeatTimeout < 0, h.ReadLease < 0:
		return errors.New("a timeout is negative")
	case h.Handlers < 0:
		return fmt.Errorf("%d handlers", h.Handlers)
	case h.NodeID < 0:
		return fmt.Errorf("node id %d is negative", h.NodeID)
	case h.ClusterID == "":
		return errors.New("cluster id is empty")
	case h.Groups < 1:
		return fmt.Errorf("%d raft groups", h.Groups)
	case len(h.ClusterID) > maxName, len(h.Incarnation) > maxName, len(h.Version) > maxName:
		return fmt.Errorf("a name is longer than %d bytes", maxName)
	}
	return nil
}

// opening is the message of the dialling side.
type opening struct {
	protocol uint8
	kind     streamKind
	group    uint32
	hello    Hello
}

// appendOpening encodes an opening. Open has checked that the Hello fits maxHello.
func appendOpening(b []byte, o opening) ([]byte, error) {
	body, err := encodeHello(o.hello)
	if err != nil {
		return nil, err
	}
	b = append(b, magic...)
	b = append(b, o.protocol, byte(o.kind))
	b = binary.BigEndian.AppendUint32(b, o.group)
	b = binary.BigEndian.AppendUint16(b, uint16(len(body)))
	return append(b, body...), nil
}

// readOpening reads the message of the dialling side. If the first four bytes are not magic, it
// reads no more and returns errNotLockstep. If the protocol version is unknown, it returns only
// the version, and no error.
func readOpening(r io.Reader) (opening, error) {
	var head [openingHeader]byte
	if err := readMagic(r); err != nil {
		return opening{}, err
	}
	if _, err := io.ReadFull(r, head[4:5]); err != nil {
		return opening{}, fmt.Errorf("read protocol version: %w", noEOF(err))
	}
	o := opening{protocol: head[4]}
	if o.protocol != protocolVersion {
		return o, nil
	}
	if _, err := io.ReadFull(r, head[5:]); err != nil {
		return opening{}, fmt.Errorf("read opening: %w", noEOF(err))
	}
	o.kind = streamKind(head[5])
	o.group = binary.BigEndian.Uint32(head[6:10])
	if o.kind != kindCalls && o.kind != kindRaft {
		return opening{}, fmt.Errorf("%w: stream kind %d", errNotLockstep, head[5])
	}
	var err error
	o.hello, err = readHello(r, int(binary.BigEndian.Uint16(head[10:12])))
	return o, err
}

// response is the message of the accepting side: its Hello, or a refusal.
type response struct {
	protocol uint8
	refused  bool
	reason   string // only if refused
	hello    Hello  // only if not refused
}

func appendResponse(b []byte, a response) ([]byte, error) {
	status := byte(statusRefused)
	body := []byte(a.reason[:min(len(a.reason), maxReason)])
	if !a.refused {
		var err error
		if body, err = encodeHello(a.hello); err != nil {
			return nil, err
		}
		status = statusWelcome
	}
	b = append(b, magic...)
	b = append(b, a.protocol, status)
	b = binary.BigEndian.AppendUint16(b, uint16(len(body)))
	return append(b, body...), nil
}

func readResponse(r io.Reader) (response, error) {
	var head [responseHeader]byte
	if err := readMagic(r); err != nil {
		return response{}, err
	}
	if _, err := io.ReadFull(r, head[4:]); err != nil {
		return response{}, fmt.Errorf("read response: %w", noEOF(err))
	}
	a := response{protocol: head[4]}
	n := int(binary.BigEndian.Uint16(head[6:8]))
	switch head[5] {
	case statusRefused:
		if n > maxReason {
			return response{}, fmt.Errorf("%w: reason of %d bytes", errNotLockstep, n)
		}
		reason := make([]byte, n)
		if _, err := io.ReadFull(r, reason); err != nil {
			return response{}, fmt.Errorf("read reason: %w", noEOF(err))
		}
		a.refused = true
		a.reason = string(bytes.ToValidUTF8(reason, []byte("?")))
		return a, nil
	case statusWelcome:
		var err error
		a.hello, err = readHello(r, n)
		return a, err
	default:
		return response{}, fmt.Errorf("%w: status %d", errNotLockstep, head[5])
	}
}

func encodeHello(h Hello) ([]byte, error) {
	body, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("encode hello: %w", err)
	}
	if len(body) > maxHello {
		return nil, fmt.Errorf("encode hello: %d bytes, at most %d are allowed", len(body), maxHello)
	}
	return body, nil
}

// readHello reads and decodes n bytes, at most maxHello. It ignores unknown fields, which a
// newer version may send.
func readHello(r io.Reader, n int) (Hello, error) {
	if n > maxHello {
		return Hello{}, fmt.Errorf("%w: hello of %d bytes", errNotLockstep, n)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return Hello{}, fmt.Errorf("read hello: %w", noEOF(err))
	}
	var h Hello
	if err := json.Unmarshal(body, &h); err != nil {
		return Hello{}, fmt.Errorf("%w: decode hello: %w", errNotLockstep, err)
	}
	if err := h.validate(); err != nil {
		return Hello{}, fmt.Errorf("%w: hello: %w", errNotLockstep, err)
	}
	return h, nil
}

var errSpeaksTLS = fmt.Errorf("%w: it speaks TLS and this port does not; enable TLS on all nodes or on none", errNotLockstep)

// readMagic reads the first four bytes of a handshake. If they are not magic, its error guesses
// what connected, for the operator.
func readMagic(r io.Reader) error {
	b := make([]byte, len(magic))
	if _, err := io.ReadFull(r, b); err != nil {
		return fmt.Errorf("read magic: %w", err)
	}
	switch {
	case string(b) == magic:
		return nil
	case b[0] == 0x16 && b[1] == 3, b[0] == 0x15 && b[1] == 3:
		return errSpeaksTLS
	case slices.Contains([]string{"HTTP", "GET ", "POST", "HEAD", "PUT ", "PRI "}, string(b)):
		return fmt.Errorf("%w: it speaks HTTP; this is the internode port, the admin port is another one", errNotLockstep)
	case b[0] == 0 && b[1] == 0:
		return fmt.Errorf("%w: it may be a Kafka client; this is the internode port, not a Kafka listener", errNotLockstep)
	default:
		return fmt.Errorf("%w: it begins with % x", errNotLockstep, b)
	}
}

// noEOF returns io.ErrUnexpectedEOF for io.EOF: the stream ended inside a message.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
