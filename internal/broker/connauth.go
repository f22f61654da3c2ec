package broker

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// ConnAuth is a connection's identity, as the broker's authorizer sees it.
type ConnAuth struct {
	Principal     string // such as User:alice; "" if the broker does not report it
	AltersCluster bool   // it may set ACLs, and so give itself every permission
}

// ConnAuth asks the broker about this client's own connection, and changes nothing.
func (a *Admin) ConnAuth(ctx context.Context) (s ConnAuth, err error) {
	resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(ctx, a.caller)
	if err != nil || len(resp.Brokers) == 0 {
		return s, cmp.Or(err, ErrMalformed)
	}
	if who, err := kafkawire.WhoAmI().RequestWith(ctx, a.caller); err == nil {
		s.Principal = kafkawire.YouAre(who)
	}
	deleted, err := kafkawire.MayIAlterACLs().RequestWith(ctx, a.caller)
	s.AltersCluster = err == nil && len(deleted.Results) == 1 && deleted.Results[0].ErrorCode == 0
	return s, nil
}
