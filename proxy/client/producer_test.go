package client_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/client"
)

func TestLibraryIsRecognizedUnderAnyName(t *testing.T) {
	for _, tc := range []struct {
		who, name      string
		version        int16
		correlationIDs []int32
		want           client.Library
	}{
		{"librdkafka", "librdkafka", 3, []int32{1}, client.Librdkafka},
		{"a binding of librdkafka", "confluent-kafka-go", 4, []int32{1}, client.Librdkafka},
		{"renamed librdkafka", "ClickHouse", 3, []int32{1}, client.Librdkafka},
		{"renamed librdkafka that reconnects", "ClickHouse", 3, []int32{812}, client.Librdkafka},
		{"franz-go", "kgo", 4, []int32{0}, client.FranzGo},
		{"an old renamed franz-go", "peerdb", 3, []int32{0}, client.FranzGo},
		{"renamed franz-go after a version that is too new", "peerdb", 4, []int32{0, 1}, client.FranzGo},
		{"renamed franz-go whose application asks again", "peerdb", 3, []int32{0, 9}, client.FranzGo},
		{"Java", "apache-kafka-java", 3, []int32{0}, client.Java},
		{"old Java", "", 2, []int32{0}, client.Unnamed},
		{"aiokafka", "", 0, []int32{1}, client.Unnamed},
		{"sarama", "sarama", 3, []int32{0}, client.OtherLibrary},
		{"rskafka", "rskafka", 3, []int32{0}, client.OtherLibrary},
		{"Platformatic", "platformatic-kafka", 3, []int32{1}, client.OtherLibrary},
		{"kafka-python", "kafka-python", 4, []int32{1}, client.KafkaPython},
		{"renamed kafka-python", "shop", 4, []int32{1}, client.OtherLibrary},
	} {
		var p client.Producer
		for _, id := range tc.correlationIDs {
			p.NoteHandshake(id)
		}
		p.NoteLibrary(&kmsg.ApiVersionsRequest{Version: tc.version, ClientSoftwareName: tc.name, ClientSoftwareVersion: "1"})
		if _, got := p.Get(); got != tc.want {
			t.Errorf("%s is taken for library %d, want %d", tc.who, got, tc.want)
		}
	}
}
