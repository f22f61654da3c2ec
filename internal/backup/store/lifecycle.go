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

// maxRuleConcerns limits the number of warnings, because a bucket may have a thousand rules.
const maxRuleConcerns = 3

// lifecycle summarizes the effect of a bucket's lifecycle rules on the backup.
type lifecycle struct {
	readable        bool
	expiresVersions bool // a rule expires the noncurrent versions of all objects
	concerns        []Concern
}

// lifecycle reads the bucket's rules. After a transient error it returns the cached ones, so that warnings do not flap.
func (b *bucket) lifecycle(ctx context.Context) lifecycle {
	out, err := b.client.GetBucketLifecycleConfiguration(ctx, &s3.GetBucketLifecycleConfigurationInput{Bucket: &b.name})
	b.observations.mu.Lock()
	defer b.observations.mu.Unlock()
	switch {
	case err == nil:
		b.observations.rules = evaluateRules(out.Rules, b.folderPrefix(""))
	case errorCode(err) == "NoSuchLifecycleConfiguration":
		b.observations.rules = lifecycle{readable: true}
	case errorCode(err) == "AccessDenied":
		b.observations.rules = lifecycle{}
	}
	return b.observations.rules
}

func evaluateRules(rules []types.LifecycleRule, keyPrefix string) lifecycle {
	l := lifecycle{readable: true}
	for _, r := range rules {
		some, all := applies(r, keyPrefix)
		if !some {
			continue
		}
		// Each object is written once, so a rule that retains the newest noncurrent versions retains everything.
		if e := r.NoncurrentVersionExpiration; all && e != nil && aws.ToInt32(e.NoncurrentDays) > 0 && aws.ToInt32(e.NewerNoncurrentVersions) == 0 {
			l.expiresVersions = true
		}
		name := fmt.Sprintf("the lifecycle rule %.60q", aws.ToString(r.ID))
		if e := r.Expiration; e != nil && (aws.ToInt32(e.Days) > 0 || e.Date != nil) {
			l.concerns = append(l.concerns, expiryConcern(name))
		}
		if slices.ContainsFunc(r.Transitions, movesToArchive) {
			l.concerns = append(l.concerns, Concern{"is in a bucket where " + name + " moves objects to an archive class",
				"they cannot be read there, nor can any point that needs them", "exclude the backup from that rule"})
		}
	}
	l.concerns = l.concerns[:min(len(l.concerns), maxRuleConcerns)]
	return l
}

func expiryConcern(rule string) Concern {
	return Concern{"is in a bucket where " + rule + " expires current objects",
		"the newest point needs the oldest object of its generation", "exclude the backup from that rule"}
}

func movesToArchive(t types.Transition) bool {
	return t.StorageClass == types.TransitionStorageClassGlacier || t.StorageClass == types.TransitionStorageClassDeepArchive
}

// applies reports whether a rule applies to some objects with the key prefix, and whether to all. Backup objects have no tags.
func applies(r types.LifecycleRule, keyPrefix string) (some, all bool) {
	f := cmp.Or(r.Filter, new(types.LifecycleRuleFilter))
	and := cmp.Or(f.And, new(types.LifecycleRuleAndOperator))
	if r.Status != types.ExpirationStatusEnabled || f.Tag != nil || len(and.Tags) > 0 {
		return false, false
	}
	prefix := cmp.Or(aws.ToString(f.Prefix), aws.ToString(and.Prefix), aws.ToString(r.Prefix)) //nolint:staticcheck // older rules use this field
	bySize := slices.ContainsFunc([]*int64{f.ObjectSizeGreaterThan, f.ObjectSizeLessThan, and.ObjectSizeGreaterThan, and.ObjectSizeLessThan},
		func(size *int64) bool { return aws.ToInt64(size) > 0 })
	coversAll := strings.HasPrefix(keyPrefix, prefix)
	return coversAll || strings.HasPrefix(prefix, keyPrefix), coversAll && !bySize
}
