package client

import (
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Library is the client library according to ApiVersions. Some workarounds depend on it.
type Library int32

// The libraries.
const (
	Unnamed    Library = iota // KafkaJS sends ApiVersions on its first connection only, and without a name
	Librdkafka                // or a binding of it
	FranzGo
	Java
	KafkaPython
	OtherLibrary
)

// Producer is what a connection knows of its transactional producer. Any goroutine may use it.
type Producer struct {
	id      atomic.Pointer[string]
	library atomic.Int32

	countsFromZero atomic.Bool // an ApiVersions request had correlation id 0
}

// ownNames are the names that libraries send by default.
var ownNames = map[string]Library{
	"kgo":               FranzGo,
	"apache-kafka-java": Java,
	"kafka-python":      KafkaPython,

	// These would be taken for a renamed librdkafka or franz-go.
	"aiokafka":           OtherLibrary,
	"platformatic-kafka": OtherLibrary,
	"rskafka":            OtherLibrary,
	"sarama":             OtherLibrary,
}

// NoteHandshake must see every ApiVersions request, also one that is too new to decode: franz-go begins with such a request.
func (p *Producer) NoteHandshake(correlationID int32) {
	if correlationID == 0 {
		p.countsFromZero.Store(true)
	}
}

// NoteLibrary detects the library from the client's ApiVersions request, after NoteHandshake.
func (p *Producer) NoteLibrary(req *kmsg.ApiVersionsRequest) {
	p.library.Store(int32(libraryOf(req, p.countsFromZero.Load())))
}

// libraryOf also recognizes librdkafka and franz-go if the application has replaced their name and version, as ClickHouse and PeerDB
// do. franz-go numbers each connection's requests from 0. librdkafka never uses 0, and has sent version 3 since its release 1.4.
//
// An unknown library may show the same signs, so a workaround for these two must be safe for any client that follows the protocol.
func libraryOf(req *kmsg.ApiVersionsRequest, countsFromZero bool) Library {
	name := req.ClientSoftwareName
	library, known := ownNames[name]
	switch {
	case req.Version < 3:
		return Unnamed
	case known:
		return library
	case strings.Contains(name, "rdkafka"), strings.Contains(req.ClientSoftwareVersion, "rdkafka"), strings.HasPrefix(name, "confluent-kafka"):
		return Librdkafka
	case countsFromZero:
		return FranzGo
	case req.Version == 3:
		return Librdkafka
	}
	return OtherLibrary
}

// NoteID records a transactional id that the client has sent and is authorized to use or describe.
func (p *Producer) NoteID(id string) {
	if known := p.id.Load(); known == nil || *known != id {
		p.id.Store(new(strings.Clone(id)))
	}
}

// Get returns the last transactional id, empty if there was none, and the library.
func (p *Producer) Get() (id string, library Library) {
	if known := p.id.Load(); known != nil {
		id = *known
	}
	return id, Library(p.library.Load())
}
