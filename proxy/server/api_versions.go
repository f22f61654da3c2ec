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
// kafkawire's table is advertised as far as every member's broker offers it, so that a client
// may move to any node. No feature is named, so that transaction.version stays hidden.
func apiVersions(r *request, req *kmsg.ApiVersionsRequest) (kmsg.Response, error) {
	if r.Version >= 3 && !(softwareName.MatchString(req.ClientSoftwareName) && softwareName.MatchString(req.ClientSoftwareVersion)) {
		return client.AnswerCode(req, kerr.InvalidRequest.Code), nil
	}
	r.c.habits.noteSoftware(req)
	r.Producer.NoteLibrary(req)
	v, offered := r.Cluster.View(), r.c.srv.offered()
	// Once franz-go speaks the second protocol, a batch counts for it only in that version of Produce. After
	// an older one it takes its transaction for empty, aborts it and reports success. So a node that does not
	// know yet offers the versions too.
	if v.Adoption.Transactional || !v.CatalogReady {
		for i := range offered {
			offered[i].Max = max(offered[i].Max, kafkawire.SecondProtocol(offered[i].Key))
		}
	}
	resp := kafkawire.ApiVersionsResponse(r.Version, offered)
	if v.Adoption.Transactional {
		resp.FinalizedFeaturesEpoch = newestFeatures
	}
	return resp, nil
}

// newestFeatures is above the epoch of any broker's features. Java keeps those with the highest epoch
// that it has seen. So a producer that came with a broker leaves the second transaction protocol.
const newestFeatures = 1 << 62

// unsupportedAPIVersions answers a version above those served: in version 0, with error 35 and
// the range that is served (KIP-511).
func (r *request) unsupportedAPIVersions() error {
	frame := kafkawire.AppendResponse(nil, r.Key, 0, r.CorrelationID, kafkawire.UnsupportedApiVersionsResponse())
	r.slot.finish(kerr.UnsupportedVersion.Code, frame[4:], nil, nil)
	return nil
}

// offered is the table as it can be served now.
func (s *Server) offered() []kafkawire.API {
	served := kafkawire.Served()
	// A node that has just started does not know yet whether the consumer protocol is there.
	// If it were missing, librdkafka would give up for good.
	if v := s.cluster.View(); v.CatalogReady && !v.ConsumerProtocol {
		served = slices.DeleteFunc(served, func(a kafkawire.API) bool { return a.ConsumerProtocol })
	} else {
		// Members of the consumer protocol need version 9 of these, which a broker may lack. By
		// then the catalog answers both alone.
		for i := range served {
			if key := kmsg.Key(served[i].Key); key == kmsg.OffsetCommit || key == kmsg.OffsetFetch {
				served[i].NeedsNoBroker = true
			}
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
