package kafkawire

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// RequestHeader is the header of one request (KIP-482 for the flexible form).
type RequestHeader struct {
	Key, Version  int16
	CorrelationID int32
	ClientID      *string // nil when the client sent null
}

// headerForm has the properties of an API that determine its header versions.
type headerForm struct {
	known         bool
	maxVersion    int16
	firstFlexible int16 // of requests and responses; above maxVersion if no version is flexible
}

// headerForms is indexed by API key and never written after init.
var headerForms = buildHeaderForms()

func buildHeaderForms() (table [kmsg.MaxKey + 1]headerForm) {
	for key := range table {
		req := kmsg.RequestForKey(int16(key))
		if req == nil {
			continue
		}
		form := headerForm{known: true, maxVersion: req.MaxVersion()}
		for ; form.firstFlexible <= form.maxVersion; form.firstFlexible++ {
			req.SetVersion(form.firstFlexible)
			if req.IsFlexible() {
				break
			}
		}
		table[key] = form
	}
	return table
}

func formOf(key int16) headerForm {
	if key < 0 || int(key) >= len(headerForms) {
		return headerForm{}
	}
	return headerForms[key]
}

// flexible reports whether a version has compact lengths and tagged fields.
func (f headerForm) flexible(version int16) bool { return f.known && version >= f.firstFlexible }

// headerlessKey is ControlledShutdown, whose version 0 has no client id.
const headerlessKey = 7

// PeekRequest returns API key and version of a request, and −1 if the frame is too short.
func PeekRequest(frame []byte) (key, version int16) {
	r := reader{buf: frame}
	key = r.int16()
	version = r.int16()
	if r.err != nil {
		return -1, -1
	}
	return key, version
}

// ParseRequestHeader splits a request frame into header and body; the body aliases the frame. It returns ErrMalformed,
// ErrUnknownAPI or ErrUnsupportedVersion (kmsg does not know the version). With the last two, key, version and
// correlation id are set for the response: an ApiVersions request of any version must get one (KIP-511), see
// UnsupportedApiVersionsResponse.
func ParseRequestHeader(frame []byte) (RequestHeader, []byte, error) {
	r := reader{buf: frame}
	h := RequestHeader{Key: r.int16(), Version: r.int16(), CorrelationID: r.int32()}
	if r.err != nil {
		return RequestHeader{}, nil, fmt.Errorf("parse request header: %w", r.err)
	}
	form := formOf(h.Key)
	if !form.known {
		return h, nil, fmt.Errorf("%w: %d", ErrUnknownAPI, h.Key)
	}
	if h.Version < 0 || h.Version > form.maxVersion {
		return h, nil, fmt.Errorf("%w: %s version %d", ErrUnsupportedVersion, kmsg.NameForKey(h.Key), h.Version)
	}
	if h.Key != headerlessKey || h.Version > 0 {
		// The client id is never compact, so that a broker of any version can read it.
		if id := r.nullableString(false); id != nil {
			text := string(id)
			h.ClientID = &text
		}
		r.tags(form.flexible(h.Version))
	}
	if r.err != nil {
		return h, nil, fmt.Errorf("parse request header: %w", r.err)
	}
	return h, frame[r.pos:], nil
}

// AppendRequestHeader appends h without a frame size.
func AppendRequestHeader(dst []byte, h RequestHeader) []byte {
	dst = binary.BigEndian.AppendUint16(dst, uint16(h.Key))
	dst = binary.BigEndian.AppendUint16(dst, uint16(h.Version))
	dst = binary.BigEndian.AppendUint32(dst, uint32(h.CorrelationID))
	if h.Key == headerlessKey && h.Version == 0 {
		return dst
	}
	if h.ClientID == nil {
		dst = append(dst, 0xff, 0xff)
	} else {
		id := *h.ClientID
		id = id[:min(len(id), 1<<15-1)]
		dst = binary.BigEndian.AppendUint16(dst, uint16(len(id)))
		dst = append(dst, id...)
	}
	if formOf(h.Key).flexible(h.Version) {
		dst = append(dst, 0) // no tagged fields
	}
	return dst
}

// ErrStringTooLong is the error of a message that cannot be encoded.
var ErrStringTooLong = errors.New("a string is longer than the 32767 bytes that Kafka's protocol allows")

// AppendRequest appends a complete request frame. It uses req's key and version instead of
// h's. It returns nil if a string is too long for the protocol.
func AppendRequest(dst []byte, h RequestHeader, req kmsg.Request) []byte {
	start := len(dst)
	h.Key = req.Key()
	h.Version = req.GetVersion()
	dst = AppendFrameSize(dst, 0)
	dst = AppendRequestHeader(dst, h)
	return finishFrame(req.AppendTo(dst), start)
}

// AppendResponse appends a complete response frame and sets resp's version. It returns nil if a string is too long
// for the protocol.
func AppendResponse(dst []byte, key, version int16, corr int32, resp kmsg.Response) []byte {
	start := len(dst)
	dst = AppendFrameSize(dst, 0)
	dst = binary.BigEndian.AppendUint32(dst, uint32(corr))
	if responseFlexible(key, version) {
		dst = append(dst, 0) // no tagged fields
	}
	resp.SetVersion(version)
	return finishFrame(resp.AppendTo(dst), start)
}

// finishFrame writes the size field of the frame that starts at start.
func finishFrame(dst []byte, start int) []byte {
	if dst == nil { // kmsg could not encode the message
		return nil
	}
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-frameSizeLen))
	return dst
}

// responseFlexible reports whether a response header has tagged fields. An ApiVersions
// response has none, because the client does not know the broker's versions yet (KIP-511).
func responseFlexible(key, version int16) bool {
	return key != keyApiVersions && formOf(key).flexible(version)
}

// ParseResponseHeader splits the response to a request of this key and version into
// correlation id and body; the body aliases the frame. It returns ErrMalformed.
func ParseResponseHeader(key, version int16, frame []byte) (corr int32, body []byte, err error) {
	r := reader{buf: frame}
	corr = r.int32()
	r.tags(responseFlexible(key, version))
	if r.err != nil {
		return corr, nil, fmt.Errorf("parse response header: %w", r.err)
	}
	return corr, frame[r.pos:], nil
}

// SetCorrelationID replaces the correlation id of a response frame without its size field,
// in place. It returns ErrMalformed if the frame is too short.
func SetCorrelationID(frame []byte, corr int32) error {
	if len(frame) < minResponseLen {
		return fmt.Errorf("set correlation id: %w: %d bytes", ErrMalformed, len(frame))
	}
	binary.BigEndian.PutUint32(frame, uint32(corr))
	return nil
}

// ParseRequest decodes the body of a request with header h. Byte fields of the result, such
// as the records of a Produce, alias body; strings do not. It returns ErrUnknownAPI or
// ErrUnsupportedVersion if the request is not in the allow-list, or ErrMalformed. It checks
// all lengths before it allocates memory for them.
func ParseRequest(h RequestHeader, body []byte) (kmsg.Request, error) {
	req := kmsg.RequestForKey(h.Key)
	if req == nil {
		return nil, fmt.Errorf("%w: %d", ErrUnknownAPI, h.Key)
	}
	if err := checkRequestShape(h.Key, h.Version, body); err != nil {
		return nil, fmt.Errorf("parse %s version %d: %w", kmsg.NameForKey(h.Key), h.Version, err)
	}
	req.SetVersion(h.Version)
	if err := req.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("parse %s version %d: %w: %w", kmsg.NameForKey(h.Key), h.Version, ErrMalformed, err)
	}
	return req, nil
}
