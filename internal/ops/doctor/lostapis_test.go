package doctor

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

func TestAPIsLostInTheMigration(t *testing.T) {
	served := []kafkawire.API{{Key: 0, Min: 3, Max: 13}, {Key: 1, Min: 4, Max: 18}, {Key: 22, Max: 5}, {Key: 24, Max: 3}}
	features := map[string]int16{"group.version": 1, "transaction.version": 2}

	for name, c := range map[string]struct {
		apis     [][3]int16 // key, lowest and highest version
		features map[string]int16
		want     []string
	}{
		"a broker with less": {[][3]int16{{0, 3, 9}, {1, 4, 11}}, map[string]int16{"group.version": 1, "metadata.version": 30}, []string{
			"nothing ends: the nodes offer every API version and feature that the broker does"}},
		"Kafka 3": {[][3]int16{{1, 0, 17}, {0, 0, 11}, {4, 0, 7}}, nil, []string{
			"old versions that Kafka 4 has dropped too: Produce 0-2, Fetch 0-3",
			"what only brokers and controllers use: LeaderAndIsr"}},
		"Kafka 4": {[][3]int16{{0, 0, 13}, {1, 4, 18}, {22, 0, 5}, {24, 0, 5}, {38, 1, 3}, {57, 0, 2}, {84, 0, 0}},
			map[string]int16{"transaction.version": 2, "kraft.version": 1}, []string{
				"transaction requests that brokers send to each other: AddPartitionsToTxn 4-5",
				"delegation tokens: CreateDelegationToken",
				"requests of admin tools: UpdateFeatures",
				"what only brokers and controllers use: kraft.version 1, ReadShareGroupState"}},
		"a future Kafka": {[][3]int16{{1, 20, 21}, {22, 0, 7}, {300, 0, 0}}, map[string]int16{"transaction.version": 3}, []string{
			"other versions and features: transaction.version 3, Fetch 20-21, InitProducerId 6-7, API key 300"}},
	} {
		offered := kmsg.NewPtrApiVersionsResponse()
		for _, api := range c.apis {
			offered.ApiKeys = append(offered.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: api[0], MinVersion: api[1], MaxVersion: api[2]})
		}
		for name, level := range c.features {
			offered.FinalizedFeatures = append(offered.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{Name: name, MaxVersionLevel: level})
		}

		var got []string
		for _, f := range lostAPIs(offered, served, features) {
			got = append(got, f.What)
			if (f.Severity == Warning) != (f.Next != "") || f.Severity == Error || strings.Contains(f.What, "AddPartitionsToTxn") && !strings.Contains(f.Why, "Klife") {
				t.Errorf("%s: %+v", name, f)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s:\n%s\nwant:\n%s", name, strings.Join(got, "\n"), strings.Join(c.want, "\n"))
		}
	}
}

func TestUnknownVersionsDoNotBlockTheMigration(t *testing.T) {
	found := lostAPIsCheck(func(context.Context) (*kmsg.ApiVersionsResponse, error) { return nil, errors.New("refused") }).Run(t.Context())
	if len(found) != 1 || found[0].Severity != Unknown {
		t.Errorf("%+v", found)
	}
}

func TestAddPartitionsMattersOnlyWithTransactions(t *testing.T) {
	offered := &kmsg.ApiVersionsResponse{ApiKeys: []kmsg.ApiVersionsResponseApiKey{{ApiKey: kmsg.AddPartitionsToTxn.Int16(), MaxVersion: 5}}}
	ask := func(context.Context) (*kmsg.ApiVersionsResponse, error) { return offered, nil }
	for had, want := range map[bool]Severity{false: OK, true: Warning} {
		if found := lostAPIsOfTopics(ask, []ScannedTopic{{HadTransactions: had}}).Run(t.Context()); len(found) != 1 || found[0].Severity != want {
			t.Errorf("a topic has had a transaction: %t: %+v", had, found)
		}
	}
}
