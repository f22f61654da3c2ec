package adminapi

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// AlterClientQuotas 0 to 1. The broker serves DescribeClientQuotas.
//
// The local broker validates the request, so that permissions and errors are Kafka's own. Accepted changes are replicated, and
// every broker enforces them. Deviations from Kafka: IP quotas are rejected, because the broker sees every client at the node's
// address. The node enforces producer_byte_rate itself (package quota).
func alterClientQuotas(r *client.Request, req *kmsg.AlterClientQuotasRequest) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(r.Context, client.ChangeTimeout)
	defer cancel()
	judged := validateQuotas(ctx, r, req)
	barred := r.May().Hosts(ctx).Cluster(rights.AlterConfigs).Problem()
	problems := make([]*proxy.KafkaError, len(req.Entries))
	var changes []kafkawire.QuotaChange
	for i, e := range req.Entries {
		entity, p := quotaEntity(e.Entity)
		theirs, found := judged[entityKey(e.Entity)]
		if !found {
			theirs = rights.ErrPermissionsUnknown
		}
		problems[i] = cmp.Or(barred, theirs, p, quotaProblem(entity, e.Ops))
		if problems[i] != nil {
			continue
		}
		for _, op := range e.Ops {
			c := kafkawire.QuotaChange{Quota: entity, Delete: op.Remove}
			c.Quota.Key = op.Key
			if !c.Delete {
				c.Value = op.Value
			}
			changes = append(changes, c)
		}
	}
	if err := r.CloseIfBrokerDown(problems...); err != nil {
		return nil, err
	}
	var failed *proxy.KafkaError
	if len(changes) > 0 && !req.ValidateOnly {
		failed = proxy.AsKafkaError(r.Cluster.AlterQuotas(ctx, changes))
	}
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	for i, p := range problems {
		out := kmsg.NewAlterClientQuotasResponseEntry()
		out.ErrorCode, out.ErrorMessage = cmp.Or(p, failed).Wire()
		for _, part := range req.Entries[i].Entity {
			out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity(part))
		}
		resp.Entries = append(resp.Entries, out)
	}
	return resp, nil
}

func describeClientQuotas(r *client.Request, req *kmsg.DescribeClientQuotasRequest) (kmsg.Response, error) {
	return client.PassThrough(r, req, rights.DescribeConfigs)
}

// validateQuotas has the broker validate the changes. It returns the broker's error (nil for success) by entityKey; entities that
// the broker omitted have no entry.
func validateQuotas(ctx context.Context, r *client.Request, req *kmsg.AlterClientQuotasRequest) map[string]*proxy.KafkaError {
	brokerReq := *req
	brokerReq.ValidateOnly = true
	resp, err := r.AskInternal[*kmsg.AlterClientQuotasResponse](ctx, &brokerReq)
	if err != nil {
		r.NoteBroker(err)
		return nil
	}
	judged := make(map[string]*proxy.KafkaError)
	for _, e := range resp.Entries {
		var entity []kmsg.AlterClientQuotasRequestEntryEntity
		for _, part := range e.Entity {
			entity = append(entity, kmsg.AlterClientQuotasRequestEntryEntity(part))
		}
		judged[entityKey(entity)] = proxy.ReadError(e.ErrorCode, e.ErrorMessage)
	}
	return judged
}

// entityKey is the same for the same entity, in whatever order its parts are.
func entityKey(parts []kmsg.AlterClientQuotasRequestEntryEntity) string {
	texts := make([]string, 0, len(parts))
	for _, p := range parts {
		text := strconv.Quote(p.Type)
		if p.Name != nil {
			text += strconv.Quote(*p.Name)
		}
		texts = append(texts, text)
	}
	slices.Sort(texts)
	return strings.Join(texts, ",")
}

// quotaEntity reads an entity, or says what is wrong with it.
func quotaEntity(parts []kmsg.AlterClientQuotasRequestEntryEntity) (q kafkawire.Quota, p *proxy.KafkaError) {
	for _, part := range parts {
		is := &q.UserIs
		name := &q.User
		switch part.Type {
		case "user":
		case "client-id":
			is = &q.ClientIs
			name = &q.Client
		case "ip":
			return q, proxy.Errorf(kerr.InvalidRequest, "Clients reach the broker from this node's own address: addresses have no quotas here")
		default:
			return q, proxy.Errorf(kerr.InvalidRequest, "Unhandled client quota entity type: %s", part.Type)
		}
		if *is != kafkawire.NameAbsent {
			return q, proxy.Errorf(kerr.InvalidRequest, "The entity has two parts of type %s", part.Type)
		}
		*is = kafkawire.NameDefault
		if part.Name != nil {
			*is = kafkawire.NameGiven
			*name = *part.Name
		}
	}
	if len(parts) == 0 {
		return q, proxy.Errorf(kerr.InvalidRequest, "Invalid empty client quota entity")
	}
	return q, nil
}

func quotaProblem(entity kafkawire.Quota, ops []kmsg.AlterClientQuotasRequestEntryOp) *proxy.KafkaError {
	for _, op := range ops {
		if !op.Remove && (math.IsNaN(op.Value) || math.IsInf(op.Value, 0)) {
			return proxy.Errorf(kerr.InvalidRequest, "The quota %s is not a finite number", op.Key)
		}
		if p := namesProblem(entity.User, entity.Client, op.Key); p != nil {
			return p
		}
	}
	return nil
}
