package rights

import (
	"context"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
)

// kafka2 has a code for each transactional id, and closes the connection at any other request than FindCoordinator.
type kafka2 map[string]int16

func (b kafka2) Probe(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	if find, ok := req.(*kmsg.FindCoordinatorRequest); ok && find.CoordinatorType == 1 {
		return &kmsg.FindCoordinatorResponse{ErrorCode: b[find.CoordinatorKey]}, nil
	}
	return nil, io.EOF
}

func (kafka2) NoteBroker(error) {}

func TestDescribeTransactionsBeforeKafka3(t *testing.T) {
	b := kafka2{"mine": 0, "first": kerr.CoordinatorNotAvailable.Code, "theirs": kerr.TransactionalIDAuthorizationFailed.Code, "odd": kerr.UnknownServerError.Code}
	j := Checker{Broker: b, Authorizes: true, Client: &Client{HostRules: func(context.Context) *hostrules.Rules { return new(hostrules.Rules) },
		Offered: func(k kmsg.Key) bool { return k < kmsg.DescribeTransactions }}}
	vs := j.DescribeTransactions(t.Context(), []string{"mine", "first", "theirs", "odd"})
	if !vs.Of("mine").Yes() || !vs.Of("first").Yes() || !vs.Of("theirs").No() || vs.Of("odd").Unknown() == nil {
		t.Errorf("%+v", vs)
	}
}
