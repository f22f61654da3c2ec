package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// The View shows this node as the coordinator only once a request waits for that.
func TestRequestsWaitForTheCoordinator(t *testing.T) {
	f := transactionFixture(t, noAuthorizer)
	coordinateAt(t, f.cluster).elected.Store(true)
	requests := []kmsg.Request{&kmsg.HeartbeatRequest{Group: "g"}, &kmsg.LeaveGroupRequest{Group: "g"}, &kmsg.SyncGroupRequest{Group: "g"},
		&kmsg.OffsetFetchRequest{Version: 7, Group: "g"}, &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}, &kmsg.ListGroupsRequest{},
		&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"tx"}}, &kmsg.ListTransactionsRequest{}}
	for req := range ofCoordinator("tx") {
		requests = append(requests, req)
	}
	c := f.dial()
	for _, req := range requests {
		f.cluster.update(func(v *proxy.View) { v.Coordinator = -1 })
		switch code := codeOfAnswer(c, req); code {
		case kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code, kerr.CoordinatorLoadInProgress.Code:
			t.Errorf("%s: code %d", kmsg.NameForKey(req.Key()), code)
		}
	}
}

// The node's connections say who their clients are, so that transactionapi.Reconnect finds them.
func TestLibrdkafkaLosesAConnectionIfItsOffsetsAreOverdue(t *testing.T) {
	simulate(t, librdkafkaLosesAConnectionIfItsOffsetsAreOverdue)
}

func librdkafkaLosesAConnectionIfItsOffsetsAreOverdue(t *testing.T, on network) {
	f := newFixtureOn(t, on, noAuthorizer)
	producerAs := func(software, id string) *rawClient {
		c := f.dialAs(3, software)
		do[*kmsg.FindCoordinatorResponse](c, 2, &kmsg.FindCoordinatorRequest{CoordinatorKey: id, CoordinatorType: 1})
		return c
	}
	hung, other, java := producerAs("confluent-kafka-go", "tx"), producerAs("librdkafka", "other"), producerAs("apache-kafka-java", "tx")
	f.transactions.behave(func() { f.transactions.lacking = 1 })
	hung.closed()
	other.alive()
	java.alive()
}
