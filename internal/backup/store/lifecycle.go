package store

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// maxHarms bounds the warnings: a bucket may have a thousand rules.
const maxHarms = 3

// lifecycle is what a bucket's rules do to the backup.
type lifecycle struct {
	read         bool
	freeVersions bool // a rule expires the noncurrent versions of all objects
	harms        []Concern
}

// lifecycle reads the bucket's rules. After a transient error it returns the cached ones, so that warnings do not flap.
func (b *bucket) lifecycle(ctx context.Context) lifecycle {
	out, err := b.client.GetBucketLifecycleConfiguration(ctx, &s3.GetBucketLifecycleConfigurationInput{Bucket: &b.name})
	b.seen.mu.Lock()
	defer b.seen.mu.Unlock()
	switch {
	case err == nil:
		b.seen.rules = judge(out.Rules, b.below(""))
	case code(err) == "NoSuchLifecycleConfiguration":
		b.seen.rules = lifecycle{read: true}
	case code(err) == "AccessDenied":
		b.seen.rules = lifecycle{}
	}
	return b.seen.rules
}

func judge(rules []types.LifecycleRule, below string) lifecycle {
	l := lifecycle{read: true}
	for _, r := range rules {
		some, all := applies(r, below)
		if !some {
			continue
		}
		// An object has one version, so a rule that spares the newest noncurrent ones spares all.
		if e := r.NoncurrentVersionExpiration; all && e != nil && aws.ToInt32(e.NoncurrentDays) > 0 && aws.ToInt32(e.NewerNoncurrentVersions) == 0 {
			l.freeVersions = true
		}
		name := fmt.Sprintf("the lifecycle rule %.60q", aws.ToString(r.ID))
		if e := r.Expiration; e != nil && (aws.ToInt32(e.Days) > 0 || e.Date != nil) {
			l.harms = append(l.harms, expires(name))
		}
		if slices.ContainsFunc(r.Transitions, archives) {
			l.harms = append(l.harms, Concern{"is in a bucket where " + name + " moves objects to an archive class",
				"they cannot be read there, nor can any point that needs them", "exclude the backup from that rule"})
		}
	}
	l.harms = l.harms[:min(len(l.harms), maxHarms)]
	return l
}

func expires(rule string) Concern {
	return Concern{"is in a bucket where " + rule + " expires current objects",
		"the newest point needs the oldest object of its generation", "exclude the backup from that rule"}
}

func archives(t types.Transition) bool {
	return t.StorageClass == types.TransitionStorageClassGlacier || t.StorageClass == types.TransitionStorageClassDeepArchive
}

// applies reports whether a rule is for some of the objects below a prefix, and whether for all. They have no tags.
func applies(r types.LifecycleRule, below string) (some, all bool) {
	f := cmp.Or(r.Filter, new(types.LifecycleRuleFilter))
	and := cmp.Or(f.And, new(types.LifecycleRuleAndOperator))
	if r.Status != types.ExpirationStatusEnabled || f.Tag != nil || len(and.Tags) > 0 {
		return false, false
	}
	prefix := cmp.Or(aws.ToString(f.Prefix), aws.ToString(and.Prefix), aws.ToString(r.Prefix)) //nolint:staticcheck // older rules have it there
	bySize := slices.ContainsFunc([]*int64{f.ObjectSizeGreaterThan, f.ObjectSizeLessThan, and.ObjectSizeGreaterThan, and.ObjectSizeLessThan},
		func(size *int64) bool { return aws.ToInt64(size) > 0 })
	above := strings.HasPrefix(below, prefix)
	return above || strings.HasPrefix(prefix, below), above && !bySize
}
