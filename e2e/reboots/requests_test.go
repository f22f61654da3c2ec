//go:build e2e

package reboots

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	partitions = 3

	admin = "admin" // may do everything
	shop  = "shop"  // may use the topics, groups and transactions
	guest = "guest" // may do nothing

	// latecomer gets a password and the rights of shop through the cluster.
	latecomer = "latecomer"
)

// topicConfigs has the topics with their own configs. A node overrides some of these on its broker.
var topicConfigs = map[string]map[string]string{
	"orders":   {"retention.ms": "86400000", "max.message.bytes": "500000"},
	"payments": {},
	"prices":   {"cleanup.policy": "compact", "compression.type": "gzip", "message.timestamp.type": "LogAppendTime"},
}

// eventually calls try with a new client of the user until it succeeds. It is for requests that fail while a broker or
// a node starts. What a response says is judged outside try, so that a wrong response is never asked for again.
func (s *site) eventually(what, user string, try func(context.Context, *kgo.Client) error, opts ...kgo.Opt) {
	s.t.Helper()
	harness.WaitFor(s.t, what, patience, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()

		cl, err := kgo.NewClient(append(s.as(user), opts...)...)
		check(s.t, err)
		defer cl.Close()

		// A client that waits for a record ignores its context, so closing is what ends the attempt.
		defer context.AfterFunc(ctx, cl.Close)()
		return try(ctx, cl)
	})
}

// furnish creates the topics, and the users of a broker with logins.
func (s *site) furnish() {
	for name, configs := range topicConfigs {
		var settings []string
		for key, value := range configs {
			settings = append(settings, key, value)
		}
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Topics = append(req.Topics, harness.NewTopic(name, partitions, settings...))

		s.eventually("the topic "+name, admin, func(ctx context.Context, cl *kgo.Client) error {
			resp, err := req.RequestWith(ctx, cl)
			if err != nil || resp.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code {
				return err
			}
			return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		})
	}

	if s.ca != nil {
		s.setPasswords(shop, guest)
		s.allow(shop)
	}
}

func (s *site) setPasswords(users ...string) {
	for _, user := range users {
		salt := []byte("salt of " + user)
		salted, err := pbkdf2.Key(sha256.New, user+"-secret", salt, 4096, sha256.Size)
		check(s.t, err)
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			{Name: user, Mechanism: harness.SCRAMSHA256, Iterations: 4096, Salt: salt, SaltedPassword: salted}}

		s.eventually("the password of "+user, admin, func(ctx context.Context, cl *kgo.Client) error {
			resp, err := req.RequestWith(ctx, cl)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.Results[0].ErrorCode)
		})
	}
}

// allow lets a user do everything with topics, groups and transactions.
func (s *site) allow(user string) {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, kind := range []kmsg.ACLResourceType{harness.OnTopic, harness.OnGroup, harness.OnTransaction} {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{ResourceType: kind, ResourceName: "*", ResourcePatternType: harness.LiteralName,
			Principal: "User:" + user, Host: "*", Operation: harness.OpAll, PermissionType: harness.AllowACL})
	}

	s.eventually("the ACLs of "+user, admin, func(ctx context.Context, cl *kgo.Client) error {
		resp, err := req.RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		for _, result := range resp.Results {
			err = errors.Join(err, kerr.ErrorForCode(result.ErrorCode))
		}
		return err
	})
}

// ownConfigs returns the configs that are set on a topic itself.
func ownConfigs(ctx context.Context, cl *kgo.Client, topic string) (map[string]string, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic}}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return nil, err
	}

	own := map[string]string{}
	for _, c := range resp.Resources[0].Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig && c.Value != nil {
			own[c.Name] = *c.Value
		}
	}
	return own, kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// offsets has an offset for each partition of a topic.
type offsets [partitions]int64

// committedOffsets returns what a group has committed for the topic orders. It has -1 where there is no commit.
func committedOffsets(ctx context.Context, cl *kgo.Client, group string) (offsets, error) {
	committed := offsets{-1, -1, -1}
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = group
	req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "orders", Partitions: []int32{0, 1, 2}}}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return committed, err
	}

	err = kerr.ErrorForCode(resp.ErrorCode)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			committed[p.Partition] = p.Offset
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return committed, err
}

// commitOffsets commits offsets of the topic orders for a group without members.
func commitOffsets(ctx context.Context, cl *kgo.Client, group string, at offsets) error {
	md, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}).RequestWith(ctx, cl)
	if err != nil {
		return err
	}

	topic := kmsg.OffsetCommitRequestTopic{Topic: "orders", TopicID: md.Topics[0].TopicID}
	for p, offset := range at {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(p), Offset: offset, LeaderEpoch: -1})
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}

	for _, p := range resp.Topics[0].Partitions {
		err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
	}
	return err
}

func endOffsets(ctx context.Context, cl *kgo.Client, topic string) (ends offsets, err error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic}}
	for p := range int32(partitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	resp, err := req.RequestWith(ctx, cl)
	if err != nil {
		return ends, err
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			ends[p.Partition] = p.Offset
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return ends, err
}

// place is where a record is stored.
type place struct {
	partition int32
	offset    int64
}

// readTopic returns the values that a consumer with read_committed gets, up to the current end of each partition.
func (s *site) readTopic(topic string) (values map[place]string) {
	s.t.Helper()
	s.eventually("the records of "+topic, shop, func(ctx context.Context, cl *kgo.Client) error {
		ends, err := endOffsets(ctx, cl, topic)
		if err != nil {
			return err
		}

		values = map[place]string{}
		cl.AddConsumeTopics(topic)
		for next := (offsets{}); !next.reach(ends); {
			fetches := cl.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return fmt.Errorf("at %v of %v: %w", next, ends, err)
			}
			for r := range fetches.RecordsAll() {
				next[r.Partition] = r.Offset + 1
				if !r.Attrs.IsControl() {
					values[place{r.Partition, r.Offset}] = string(r.Value)
				}
			}
		}
		return nil
	}, kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(200*time.Millisecond))
	return values
}

// reach reports whether no offset is below its counterpart.
func (o offsets) reach(other offsets) bool {
	for p := range o {
		if o[p] < other[p] {
			return false
		}
	}
	return true
}
