package rights

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
)

// silentBroker responds to Metadata with this error code, and without operations.
type silentBroker int16

func (b silentBroker) Probe(context.Context, kmsg.Request) (kmsg.Response, error) {
	return &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{Topic: new("t"), ErrorCode: int16(b), AuthorizedOperations: NoOperations}}}, nil
}

func (silentBroker) NoteBroker(error) {}

func TestUnknownRightsNameTheirCause(t *testing.T) {
	for code, want := range map[int16]string{0: "does not report the client's permissions", kerr.UnknownServerError.Code: "error code -1"} {
		j := Checker{Client: &Client{HostRules: func(context.Context) *hostrules.Rules { return new(hostrules.Rules) }}, Broker: silentBroker(code), Authorizes: true}
		if err := j.learnTopics(t.Context(), []string{"t"}, map[string]Operations{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("code %d: %v, want %q", code, err, want)
		}
	}
}
