package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

func TestWhatWaitsForAdoptionIsNotUnknown(t *testing.T) {
	const name = "orders"
	for what, adoption := range map[string]proxy.Adoption{"before the survey": {Unlisted: true}, "waiting": {Waiting: []string{name}}} {
		f := newFixture(t, noAuthorizer)
		f.cluster.update(func(v *proxy.View) { v.Adoption = adoption })
		c := f.dial()
		first := []int32{0}
		listed := do[*kmsg.ListOffsetsResponse](c, 4, &kmsg.ListOffsetsRequest{ReplicaID: -1,
			Topics: []kmsg.ListOffsetsRequestTopic{{Topic: name, Partitions: make([]kmsg.ListOffsetsRequestTopicPartition, 1)}}})
		for api, code := range map[string]int16{
			"Metadata": do[*kmsg.MetadataResponse](c, 9, &kmsg.MetadataRequest{AllowAutoTopicCreation: true,
				Topics: []kmsg.MetadataRequestTopic{{Topic: new(name)}}}).Topics[0].ErrorCode,
			"Produce":     do[*kmsg.ProduceResponse](c, 9, produceTo(name, 0, batchOf("a"))).Topics[0].Partitions[0].ErrorCode,
			"Fetch":       fetched(do[*kmsg.FetchResponse](c, 12, fetchOf(0, fetchPart{name: name})))[partitionKey{name, 0}].ErrorCode,
			"ListOffsets": listed.Topics[0].Partitions[0].ErrorCode,
			"OffsetFetch": do[*kmsg.OffsetFetchResponse](c, 5, &kmsg.OffsetFetchRequest{Group: "g",
				Topics: []kmsg.OffsetFetchRequestTopic{{Topic: name, Partitions: first}}}).ErrorCode,
			"OffsetCommit": do[*kmsg.OffsetCommitResponse](c, 5, &kmsg.OffsetCommitRequest{Group: "g", Generation: -1,
				Topics: []kmsg.OffsetCommitRequestTopic{{Topic: name, Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)}}}).Topics[0].Partitions[0].ErrorCode,
			"AddPartitionsToTxn": do[*kmsg.AddPartitionsToTxnResponse](c, 3, &kmsg.AddPartitionsToTxnRequest{TransactionalID: "a",
				Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: name, Partitions: first}}}).Topics[0].Partitions[0].ErrorCode,
			"TxnOffsetCommit": do[*kmsg.TxnOffsetCommitResponse](c, 3, &kmsg.TxnOffsetCommitRequest{TransactionalID: "a", Group: "g", Generation: -1,
				Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: name, Partitions: make([]kmsg.TxnOffsetCommitRequestTopicPartition, 1)}}}).Topics[0].Partitions[0].ErrorCode,
		} {
			if err := kerr.ErrorForCode(code); !kerr.IsRetriable(err) || code == kerr.UnknownTopicOrPartition.Code {
				t.Errorf("%s: %s: %v", what, api, err)
			}
		}
		if f.cluster.View().Topics.Named(name) != nil {
			t.Errorf("%s: the topic was created", what)
		}
	}
}

func TestRunningClientsSeeWhatTheyKnow(t *testing.T) {
	open := make(chan struct{})
	f := newFixture(t, func(c *Config) { c.Admission.AwaitOpening = func(context.Context) { <-open } })
	f.createTopic("orders", 2, nil)
	c := f.dial()
	c.send(&kmsg.ApiVersionsRequest{})
	if len(f.srv.snapshot()) > 0 {
		t.Error("a client was accepted before the opening")
	}
	f.cluster.update(func(v *proxy.View) {
		adopted := *v.Topics.Named("orders")
		adopted.Epochs, v.Adoption.Transactional = []int32{4}, true
		v.Topics.Put(&adopted)
	})
	close(open)
	c = f.dial()
	shown := do[*kmsg.MetadataResponse](c, 9, &kmsg.MetadataRequest{}).Topics[0].Partitions
	if shown[0].LeaderEpoch != 4 || shown[1].LeaderEpoch != -1 {
		t.Errorf("an adopted partition and a newer one: %+v", shown)
	}
	versions := do[*kmsg.ApiVersionsResponse](c, 3, &kmsg.ApiVersionsRequest{ClientSoftwareName: "a", ClientSoftwareVersion: "1"})
	if versions.FinalizedFeaturesEpoch != 0 || !strings.Contains(fmt.Sprint(versions.FinalizedFeatures), "transaction.version 1 1") {
		t.Errorf("features %v of epoch %d", versions.FinalizedFeatures, versions.FinalizedFeaturesEpoch)
	}
	produced := do[*kmsg.ProduceResponse](c, versions.ApiKeys[0].MaxVersion, produceTo("orders", 0, batchOf("a")))
	if code := produced.Topics[0].Partitions[0].ErrorCode; produced.Version != 13 || code != 0 {
		t.Errorf("Produce in version %d: code %d", produced.Version, code)
	}
	i := slices.IndexFunc(versions.ApiKeys, func(a kmsg.ApiVersionsResponseApiKey) bool { return a.ApiKey == int16(kmsg.EndTxn) })
	if ended := do[*kmsg.EndTxnResponse](c, versions.ApiKeys[i].MaxVersion, endOf("tx")); ended.ErrorCode != 0 || ended.ProducerID != 7 || ended.ProducerEpoch != 4 {
		t.Errorf("EndTxn gives no next epoch: %+v", ended)
	}
}
