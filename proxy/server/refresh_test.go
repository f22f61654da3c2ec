package server

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/proxy"
	"lockstep/proxy/client"
)

var notLeader = kerr.NotLeaderForPartition.Code

func (f *fixture) failSilently() {
	f.cluster.update(func(v *proxy.View) { v.SilentFailures++ })
}

// fetchCodes returns the codes of some requests in a row for orders/0.
func fetchCodes(c *rawClient, requests int) (codes []int16) {
	for range requests {
		resp := do[*kmsg.FetchResponse](c, 12, fetchOf(0, fetchPart{name: "orders"}))
		codes = append(codes, fetched(resp)[partitionKey{"orders", 0}].ErrorCode)
	}
	return codes
}

func produceCodes(c *rawClient, partition int32, batches ...[]byte) (codes []int16) {
	for _, batch := range batches {
		resp := do[*kmsg.ProduceResponse](c, 9, produceTo("orders", partition, batch))
		codes = append(codes, produced(resp)[partitionKey{"orders", partition}].ErrorCode)
	}
	return codes
}

func TestConsumersRefreshOnceAfterASilentFailure(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)

	for software, code := range map[string]int16{
		"apache-kafka-java": notLeader, "librdkafka": notLeader, "confluent-kafka-python": notLeader, "kgo": notLeader, "sarama": 0,
		"ClickHouse": notLeader,
	} {
		older := f.dialAs(3, software)
		for failure := range 2 {
			f.failSilently()
			if got := fetchCodes(older, 2); !slices.Equal(got, []int16{code, 0}) {
				t.Errorf("%s after failure %d: codes %v, want %d and then 0", software, failure+1, got, code)
			}
		}

		if got := fetchCodes(f.dialAs(3, software), 1); got[0] != 0 {
			t.Errorf("%s on a newer connection: code %d", software, got[0])
		}
	}
}

// The real library runs here, so that a release with another handshake fails the test.
func TestRenamedFranzGoIsRecognized(t *testing.T) {
	for release, versions := range map[string]*kversion.Versions{"newest": kversion.Tip(), "3.6": kversion.V3_6_0()} {
		f := newFixture(t, nil)
		cl, err := kgo.NewClient(kgo.SeedBrokers(f.addr), kgo.SoftwareNameAndVersion("peerdb", "1"), kgo.MaxVersions(versions))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		if err := cl.Ping(t.Context()); err != nil {
			t.Fatal(err)
		}

		if _, library := f.srv.snapshot()[0].Producer.Get(); library != client.FranzGo {
			t.Errorf("with the versions of Kafka %s, franz-go is taken for library %d", release, library)
		}
	}
}

func TestKafkaJSIsNotTakenForJava(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c := f.dialAs(2, "")

	f.failSilently()
	if got := fetchCodes(c, 1); got[0] != 0 {
		t.Errorf("code %d", got[0])
	}
}

func TestPollEndsAtASilentFailure(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 1, nil)
	c, req := f.dialAs(3, "kgo"), fetchOf(longPoll, fetchPart{name: "orders"})
	corr := c.send(req)
	f.waitUpstream(1)

	f.failSilently()
	if p := fetched(receive[*kmsg.FetchResponse](c, corr, req))[partitionKey{"orders", 0}]; p.ErrorCode != 0 || p.HighWatermark != 0 {
		t.Errorf("the poll: code %d, high watermark %d", p.ErrorCode, p.HighWatermark)
	}

	// The error does not wait either.
	if p := fetched(do[*kmsg.FetchResponse](c, 12, req))[partitionKey{"orders", 0}]; p.ErrorCode != notLeader {
		t.Errorf("the next poll: code %d", p.ErrorCode)
	}
}

func TestOnlyFreeRetriesAreAskedOfProducers(t *testing.T) {
	for name, c := range map[string]struct {
		software string
		batch    []byte
		want     int16
	}{
		"idempotent librdkafka": {"librdkafka", batchOfProducer(0, "a"), notLeader},
		"renamed librdkafka":    {"ClickHouse", batchOfProducer(0, "a"), notLeader},
		"default librdkafka":    {"librdkafka", batchOf("a"), 0},
		"Java":                  {"apache-kafka-java", batchOfProducer(0, "a"), 0},
		"franz-go":              {"kgo", batchOfProducer(0, "a"), 0},
	} {
		f := newFixture(t, nil)
		f.createTopic("orders", 1, nil)
		producer := f.dialAs(3, c.software)

		f.failSilently()
		if got := produceCodes(producer, 0, c.batch); got[0] != c.want {
			t.Errorf("%s: code %d, want %d", name, got[0], c.want)
		}

		end, err := listOffset(f.upstream, "orders", 0, -1)
		if written := end == 1; err != nil || written != (c.want == 0) {
			t.Errorf("%s: the log ends at %d, %v", name, end, err)
		}
	}
}

func TestNoBatchOvertakesTheOneThatWasTurnedAway(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	c := f.dialAs(3, "librdkafka")
	first, second := batchOfProducer(0, "a"), batchOfProducer(1, "b")

	f.failSilently()
	if got := produceCodes(c, 0, first, second); !slices.Equal(got, []int16{notLeader, notLeader}) {
		t.Errorf("two batches in flight: codes %v", got)
	}
	if got := produceCodes(c, 1, batchOfProducer(0, "c")); got[0] != 0 {
		t.Errorf("another partition: code %d", got[0])
	}
	if got := produceCodes(c, 0, first, second); !slices.Equal(got, []int16{0, 0}) {
		t.Errorf("their retries: codes %v", got)
	}

	// The retry may go to another leader, and never come here.
	f.failSilently()
	next := batchOfProducer(2, "d")
	got := produceCodes(c, 0, second, next, next, next, next, next)
	if want := append(slices.Repeat([]int16{notLeader}, maxInFlightBatches), 0); !slices.Equal(got, want) {
		t.Errorf("without a retry: codes %v, want %v", got, want)
	}
}
