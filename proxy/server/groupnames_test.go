package server

import (
	"context"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
	"lockstep/proxy/rights"
)

// javaNames allows everything, and repeats names as a broker has decoded them.
type javaNames struct{}

func (javaNames) NoteBroker(error) {}

func (javaNames) Probe(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp := kmsg.NewPtrDescribeGroupsResponse()
	for _, name := range req.(*kmsg.DescribeGroupsRequest).Groups {
		resp.Groups = append(resp.Groups, kmsg.DescribeGroupsResponseGroup{Group: strings.ToValidUTF8(name, "\ufffd")})
	}
	return resp, nil
}

// One unknown decision would keep every user from listing consumer groups.
func TestGroupNameThatIsNoText(t *testing.T) {
	j := rights.Checker{Broker: javaNames{}, Authorizes: true, Client: &rights.Client{HostRules: func(context.Context) *hostrules.Rules { return new(hostrules.Rules) }}}
	names := []string{"app", "app-\xff"}
	if got := j.Groups(t.Context(), rights.Describe, names); got.Unknown(names) != nil || !got.Of(names[0]).Yes() || !got.Of(names[1]).No() {
		t.Errorf("%+v", got)
	}
}
