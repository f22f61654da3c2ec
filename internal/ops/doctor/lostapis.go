package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// After the migration, clients get the node's ApiVersions response instead of the broker's. Most clients pick a version that both sides
// support, but some have no fallback. The broker does not know which versions its clients need, so doctor can only list the differences.
// Nearly every Kafka release has some, so doctor warns only where a client is known to be affected.

// A lossCategory groups API versions and features whose loss has the same consequence for clients.
type lossCategory struct {
	title, why, next string
	apis             []kmsg.Key
}

var (
	batchedAdds = &lossCategory{title: "transaction requests that brokers send to each other",
		why:  "Klife (Elixir) sends AddPartitionsToTxn 4 as a client; no other client is known to",
		next: "if an application uses transactions with Klife, change its client before the migration"}
	otherVersions = &lossCategory{title: "other versions and features",
		why: "no client is known to need them; most clients use the newest version that both sides have"}
	droppedVersions = &lossCategory{title: "old versions that Kafka 4 has dropped too",
		why:  "clients from before Kafka 0.11 need them, and so do clients that are configured for such a broker",
		next: "upgrade such clients, and remove settings such as api_version or broker.version.fallback that name an old release"}
)

// lossCategories is in the order of the report. The APIs in a category's apis are lost in all their versions.
var lossCategories = []*lossCategory{
	batchedAdds,
	droppedVersions,
	{title: "delegation tokens", why: "only clients that log in with a token need them, such as Spark jobs that are set up for it",
		apis: []kmsg.Key{kmsg.CreateDelegationToken, kmsg.RenewDelegationToken, kmsg.ExpireDelegationToken, kmsg.DescribeDelegationToken}},
	{title: "client telemetry (KIP-714)", why: "clients run without it, but no longer send their metrics to the broker",
		apis: []kmsg.Key{kmsg.GetTelemetrySubscriptions, kmsg.PushTelemetry}},
	{title: "requests of admin tools", why: "applications do not send them; docs/reference/compat.md says what to use instead",
		apis: []kmsg.Key{kmsg.WriteTxnMarkers, kmsg.AlterReplicaLogDirs, kmsg.UpdateFeatures, kmsg.UnregisterBroker, kmsg.AddRaftVoter,
			kmsg.RemoveRaftVoter, kmsg.UnregisterController}},
	otherVersions,
	interBrokerAPIs,
}

var interBrokerAPIs = &lossCategory{title: "what only brokers and controllers use",
	apis: []kmsg.Key{kmsg.LeaderAndISR, kmsg.StopReplica, kmsg.UpdateMetadata, kmsg.ControlledShutdown, kmsg.Vote, kmsg.BeginQuorumEpoch,
		kmsg.EndQuorumEpoch, kmsg.AlterPartition, kmsg.Envelope, kmsg.FetchSnapshot, kmsg.BrokerRegistration, kmsg.BrokerHeartbeat,
		kmsg.AllocateProducerIDs, kmsg.ControllerRegistration, kmsg.AssignReplicasToDirs, kmsg.UpdateRaftVoter, kmsg.InitializeShareGroupState,
		kmsg.ReadShareGroupState, kmsg.WriteShareGroupState, kmsg.DeleteShareGroupState, kmsg.ReadShareGroupStateSummary}}

// lastBatchedAdd is the last version of AddPartitionsToTxn that KIP-890 added.
const lastBatchedAdd = 5

// lostAPIsOfTopics is lostAPIsCheck without the warning about transactions, unless a topic has had one.
func lostAPIsOfTopics(ask func(context.Context) (*kmsg.ApiVersionsResponse, error), topics []ScannedTopic) Check {
	all := lostAPIsCheck(ask)
	if slices.ContainsFunc(topics, func(t ScannedTopic) bool { return t.HadTransactions }) {
		return all
	}

	return Check{all.Name, func(ctx context.Context) []Finding {
		found := all.Run(ctx)
		for i, f := range found {
			if strings.HasPrefix(f.What, batchedAdds.title) {
				found[i] = Finding{Severity: OK, What: f.What, Why: "no topic has had a transaction"}
			}
		}
		return found
	}}
}

// lostAPIsCheck names the API versions and features that the broker offers and the nodes do not.
func lostAPIsCheck(ask func(context.Context) (*kmsg.ApiVersionsResponse, error)) Check {
	return Check{"ends with the migration", func(ctx context.Context) []Finding {
		offered, err := ask(ctx)
		if err != nil {
			return unknown(startBrokerAdvice, "the broker does not return its API versions: %v", err)
		}
		return lostAPIs(offered, kafkawire.Served(), kafkawire.ServedFeatures())
	}}
}

func lostAPIs(offered *kmsg.ApiVersionsResponse, served []kafkawire.API, features map[string]int16) (found []Finding) {
	lost := make(lostItems)
	for _, f := range offered.FinalizedFeatures {
		if f.Name != "metadata.version" && f.MaxVersionLevel > features[f.Name] {
			lost.addFeature(f.Name, f.MaxVersionLevel)
		}
	}
	for _, api := range acceptedVersions(offered) {
		if i := slices.IndexFunc(served, func(served kafkawire.API) bool { return served.Key == api.ApiKey }); i >= 0 {
			lost.addVersionsBeyond(served[i], api)
		} else {
			lost.addAPI(kmsg.Key(api.ApiKey))
		}
	}

	for _, l := range lossCategories {
		if items := lost[l]; len(items) > 0 {
			f := Finding{Severity: OK, What: l.title + ": " + strings.Join(items, ", "), Why: l.why, Next: l.next}
			if l.next != "" {
				f.Severity = Warning
			}
			found = append(found, f)
		}
	}
	if found == nil {
		return ok("nothing ends: the nodes offer every API version and feature that the broker does")
	}
	return found
}

// acceptedVersions returns the broker's APIs by ascending key. Kafka 4 advertises Produce 0 to 2 but refuses them (KAFKA-18659). Kafka 4
// is recognized by its minimum Fetch version of 4.
func acceptedVersions(offered *kmsg.ApiVersionsResponse) []kmsg.ApiVersionsResponseApiKey {
	apis := slices.SortedFunc(slices.Values(offered.ApiKeys), func(a, b kmsg.ApiVersionsResponseApiKey) int { return cmp.Compare(a.ApiKey, b.ApiKey) })
	if len(apis) > 1 && apis[0].ApiKey == kmsg.Produce.Int16() && apis[1].ApiKey == kmsg.Fetch.Int16() && apis[1].MinVersion >= 4 {
		apis[0].MinVersion = max(apis[0].MinVersion, 3)
	}
	return apis
}

// lostItems lists the lost API versions and features by category.
type lostItems map[*lossCategory][]string

func (lost lostItems) addFeature(name string, level int16) {
	l := otherVersions
	if name == "kraft.version" || name == "eligible.leader.replicas.version" {
		l = interBrokerAPIs
	}
	lost[l] = append(lost[l], fmt.Sprint(name, " ", level))
}

func (lost lostItems) addAPI(key kmsg.Key) {
	l := otherVersions
	if i := slices.IndexFunc(lossCategories, func(l *lossCategory) bool { return slices.Contains(l.apis, key) }); i >= 0 {
		l = lossCategories[i]
	}
	lost[l] = append(lost[l], apiName(key))
}

func (lost lostItems) addVersionsBeyond(served kafkawire.API, offered kmsg.ApiVersionsResponseApiKey) {
	key := kmsg.Key(served.Key)
	add := func(l *lossCategory, first, last int16) {
		first = max(first, offered.MinVersion)
		last = min(last, offered.MaxVersion)
		switch {
		case first == last:
			lost[l] = append(lost[l], fmt.Sprintf("%s %d", apiName(key), first))
		case first < last:
			lost[l] = append(lost[l], fmt.Sprintf("%s %d-%d", apiName(key), first, last))
		}
	}

	lastKnown := served.Max
	if key == kmsg.AddPartitionsToTxn {
		lastKnown = lastBatchedAdd
	}
	add(droppedVersions, 0, served.Min-1)
	add(batchedAdds, served.Max+1, lastKnown)
	add(otherVersions, lastKnown+1, offered.MaxVersion)
}

// apiName returns Kafka's spelling of an API's name, or its key if this build does not know it.
func apiName(key kmsg.Key) string {
	if kmsg.RequestForKey(key.Int16()) == nil {
		return fmt.Sprint("API key ", key.Int16())
	}
	return strings.NewReplacer("ID", "Id", "ISR", "Isr", "ACL", "Acl").Replace(key.Name())
}
