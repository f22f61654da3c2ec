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
	KafkaPython
	OtherLibrary
)

// Producer is what a connection knows of its transactional producer. Any goroutine may use it.
type Producer struct {
	id      atomic.Pointer[string]
	library atomic.Int32
}

// NoteLibrary detects the library from the client's ApiVersions request.
func (p *Producer) NoteLibrary(req *kmsg.ApiVersionsRequest) {
	library := OtherLibrary
	switch name := req.ClientSoftwareName; {
	case req.Version < 3:
		library = Unnamed
	case strings.Contains(name, "rdkafka"), strings.Contains(req.ClientSoftwareVersion, "rdkafka"), strings.HasPrefix(name, "confluent-kafka"):
		library = Librdkafka
	case name == "kafka-python":
		library = KafkaPython
	}
	p.library.Store(int32(library))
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
