package server

import (
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/client"
)

// softwareName is what a client may call itself, or its version: letters and digits, with '.'
// and '-' between them (ApiVersionsRequest.isValid, KIP-511).
var softwareName = regexp.MustCompile(`^[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?$`)

// ApiVersions 0 to 4.
//
// The APIs of kafkawire.Served are advertised as far as every member's broker offers them, so that a client may move to
// any node. Clients choose the second transaction protocol (KIP-890) by transaction.version 2. Its request versions are offered
// even before that, because a client keeps the versions of a connection when it learns of the feature on another one.
func apiVersions(r *request, req *kmsg.ApiVersionsRequest) (kmsg.Response, error) {
	if r.Version >= 3 && !(softwareName.MatchString(req.ClientSoftwareName) && softwareName.MatchString(req.ClientSoftwareVersion)) {
		return client.CodeResponse(req, kerr.InvalidRequest.Code), nil
	}
	r.c.clientState.noteSoftware(req)
	r.Producer.NoteHandshake(r.CorrelationID)
	r.Producer.NoteLibrary(req)
	v := r.Cluster.View()
	resp := kafkawire.ApiVersionsResponse(r.Version, r.c.srv.offered())
	resp.FinalizedFeaturesEpoch = oldestFeatures
	add := func(name string, level int16) {
		// Clients before version 4 fail at a range that begins at 0. A feature that is off is not listed as finalized.
		if level > 0 || r.Version >= 4 {
			resp.SupportedFeatures = append(resp.SupportedFeatures, kmsg.ApiVersionsResponseSupportedFeature{Name: name, MinVersion: level, MaxVersion: level})
		}
		if level > 0 {
			resp.FinalizedFeatures = append(resp.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{Name: name, MinVersionLevel: level, MaxVersionLevel: level})
		}
	}
	add("group.version", 1)
	if v.MetadataVersion > 0 {
		add("metadata.version", v.MetadataVersion)
	}
	add("share.version", 2) // with dead-letter topics
	add("streams.version", 1)
	if v.SecondProtocol {
		add("transaction.version", 2)
	} else {
		add("transaction.version", 1)
	}
	return resp, nil
}

// oldestFeatures is the lowest valid FinalizedFeaturesEpoch. Java keeps the features with the highest epoch that it has seen. A running
// producer thus keeps its transaction protocol through a migration, and still fits the broker if that is rolled back.
const oldestFeatures = 0

// unsupportedAPIVersions responds to an ApiVersions request that is too new: in version 0, with UNSUPPORTED_VERSION and
// the range that is served (KIP-511).
func (r *request) unsupportedAPIVersions() error {
	r.Producer.NoteHandshake(r.CorrelationID)
	frame := kafkawire.AppendResponse(nil, r.Key, 0, r.CorrelationID, kafkawire.UnsupportedApiVersionsResponse())
	r.slot.finish(kerr.UnsupportedVersion.Code, frame[4:], nil, nil)
	return nil
}

// offered returns the APIs and versions that can be served now.
func (s *Server) offered() []kafkawire.API {
	served := kafkawire.Served()
	for i := range served {
		switch kmsg.Key(served[i].Key) {
		case kmsg.Fetch:
			served[i].NeedsNoBroker = true // the node translates to the broker's version
		case kmsg.OffsetCommit, kmsg.OffsetFetch:
			served[i].NeedsNoBroker = true // members of the consumer protocol need version 9, which a broker may lack
		}
	}
	if brokers := s.cfg.BrokerVersions(); len(brokers) > 0 {
		return kafkawire.Intersect(served, brokers)
	}
	return served
}

// brokerVersion returns version, or the newest that the brokers offer if that is older.
func (s *Server) brokerVersion(key, version int16) int16 {
	for _, api := range s.cfg.BrokerVersions() {
		if api.ApiKey == key {
			return min(version, api.MaxVersion)
		}
	}
	return version
}

// brokerOffers reports whether all brokers are known to have an API.
func (s *Server) brokerOffers(key kmsg.Key) bool {
	return slices.ContainsFunc(s.cfg.BrokerVersions(), func(api kmsg.ApiVersionsResponseApiKey) bool { return api.ApiKey == int16(key) })
}
