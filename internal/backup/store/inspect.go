package store

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

const (
	inspectTimeout = 30 * time.Second
	// maxVersionPages limits how many pages of delete markers are searched for an older version.
	maxVersionPages = 10
	seeManual       = "see docs/operating/backup.md#configure-the-bucket"
)

// Concern is a bucket setting that harms the backup. Its field What continues "the backup ", Why is the harm, and Next the remedy.
type Concern struct{ What, Why, Next string }

func (c Concern) String() string { return c.What + ": " + c.Why + "; " + c.Step() }

// Step returns the next step, with a reference to the manual.
func (c Concern) Step() string { return c.Next + ", " + seeManual }

// Concerns checks a bucket, using its recent responses and whatever configuration may be read. A directory has no concerns.
func Concerns(ctx context.Context, s Store) (all []Concern) {
	b, ok := s.(*bucket)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	if b.hiddenByDeleteMarkers(ctx) {
		all = append(all, Concern{"is hidden by delete markers in the bucket " + b.name,
			"the bucket lists no object, but has older versions of some", "remove the markers"})
	}
	rules := b.lifecycle(ctx)
	if retained := b.retainedVersions(ctx); retained != "" && !rules.expiresVersions {
		c := Concern{"is in a bucket that keeps " + retained, "a deletion frees no space, and expired records stay readable",
			"add a lifecycle rule that expires noncurrent versions"}
		if !rules.readable {
			c.Next = "add a lifecycle rule that expires noncurrent versions, and allow the key to read the rules"
		}
		all = append(all, c)
	}
	if len(rules.concerns) == 0 && b.observations.expiresObjects() {
		rules.concerns = []Concern{expiryConcern("a lifecycle rule")}
	}
	return append(all, rules.concerns...)
}

// retainedVersions describes what the bucket retains of a deleted object, or returns "". An error or an empty response proves
// nothing, because some stores respond to an unknown request with a listing.
func (b *bucket) retainedVersions(ctx context.Context) string {
	lock, err := b.client.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: &b.name})
	if err == nil && lock.ObjectLockConfiguration != nil && lock.ObjectLockConfiguration.ObjectLockEnabled == types.ObjectLockEnabledEnabled {
		return "versions under Object Lock" + retention(lock.ObjectLockConfiguration.Rule)
	}
	if b.observations.keepsVersions() {
		return "versions"
	}
	// A bucket with suspended versioning still retains the versions that were written earlier.
	v, err := b.client.GetBucketVersioning(ctx, &s3.GetBucketVersioningInput{Bucket: &b.name})
	if err == nil && (v.Status == types.BucketVersioningStatusEnabled || v.Status == types.BucketVersioningStatusSuspended) {
		return "versions"
	}
	return ""
}

func retention(rule *types.ObjectLockRule) string {
	if rule == nil || rule.DefaultRetention == nil {
		return ""
	}
	r := rule.DefaultRetention
	return fmt.Sprintf(" (retention in days: %d)", int64(aws.ToInt32(r.Days))+365*int64(aws.ToInt32(r.Years)))
}

// hiddenByDeleteMarkers reports whether the backup is known to have older versions of objects, but no current object.
func (b *bucket) hiddenByDeleteMarkers(ctx context.Context) bool {
	listing, stop := context.WithCancel(ctx)
	defer stop()
	if err := b.List(listing, "", func(string, int64) { stop() }); err != nil || listing.Err() != nil {
		return false
	}
	pages := s3.NewListObjectVersionsPaginator(b.client, &s3.ListObjectVersionsInput{Bucket: &b.name, Prefix: new(b.folderPrefix(""))})
	for n := 0; n < maxVersionPages && pages.HasMorePages(); n++ {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return false
		}
		for _, v := range page.Versions {
			if v.IsLatest != nil && !*v.IsLatest {
				return true
			}
		}
	}
	return false
}

// observations records what responses reveal about versioning and expiry, in case the bucket's configuration may not be read.
type observations struct {
	mu                      sync.Mutex
	hasVersion, hasExpiry   bool // whether the last object that was written or read had a version id, and an expiry date
	sawDeletion, leftMarker bool // whether there was a deletion, and whether the last one left a delete marker
	rules                   lifecycle
}

func (s *observations) recordObject(version, expiration *string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hasVersion = isVersion(version)
	s.hasExpiry = aws.ToString(expiration) != ""
}

func (s *observations) recordDeletion(marker *bool, version *string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sawDeletion = true
	s.leftMarker = aws.ToBool(marker) || isVersion(version)
}

func isVersion(id *string) bool { return id != nil && *id != "" && *id != "null" }

// keepsVersions prefers the evidence of a deletion to a version id, which some stores return without keeping versions.
func (s *observations) keepsVersions() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leftMarker || s.hasVersion && !s.sawDeletion
}

func (s *observations) expiresObjects() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasExpiry
}
