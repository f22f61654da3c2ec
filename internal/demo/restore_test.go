package demo

import (
	"errors"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestReadBackRequiresTheOldOffsets(t *testing.T) {
	server, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	addr := server.ListenAddrs()[0]

	producer, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	written := []*kgo.Record{kgo.StringRecord("a"), kgo.StringRecord("b")}
	if err := producer.ProduceSync(t.Context(), written...).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if err := readBack(t.Context(), addr, written, io.Discard); err != nil {
		t.Fatal(err)
	}

	written[0].Offset, written[1].Offset = written[1].Offset, written[0].Offset
	if err := readBack(t.Context(), addr, written, io.Discard); !errors.Is(err, ErrRecordsAtFault) {
		t.Errorf("records at other offsets: %v", err)
	}
}
