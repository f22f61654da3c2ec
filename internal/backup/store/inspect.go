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
	// versionPages bounds the search for a version among delete markers.
	versionPages = 10
	manual       = "see docs/operating/backup.md#configure-the-bucket"
)

// Concern is a bucket setting that harms the backup. What completes a sentence that starts with "the backup ".
type Concern struct{ What, Why, Next string }

func (c Concern) String() string { return c.What + ": " + c.Why + "; " + c.Step() }

// Step returns the next step with its page.
func (c Concern) Step() string { return c.Next + ", " + manual }

// Inspect returns the store's concerns as warnings, each of which continues the words "the backup ".
func Inspect(ctx context.Context, s Store) (warnings []string) {
	for _, c := range Concerns(ctx, s) {
		warnings = append(warnings, c.String())
	}
	return warnings
}

// Concerns checks a bucket from its responses so far and the configuration that it may read. A directory has no concerns.
func Concerns(ctx context.Context, s Store) (all []Concern) {
	b, ok := s.(*bucket)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	if b.hidden(ctx) {
		all = append(all, Concern{"is hidden by delete markers in the bucket " + b.name,
			"the bucket lists no object, but has older versions of some", "remove the markers"})
	}
	rules := b.lifecycle(ctx)
	if keeps := b.keeps(ctx); keeps != "" && !rules.freeVersions {
		c := Concern{"is in a bucket that keeps " + keeps, "a deletion frees no space, and expired records stay readable",
			"add a lifecycle rule that expires noncurrent versions"}
		if !rules.read {
			c.Next = "add a lifecycle rule that expires noncurrent versions, and allow the key to read the rules"
		}
		all = append(all, c)
	}
	if len(rules.harms) == 0 && b.seen.expiry() {
		rules.harms = []Concern{expires("a lifecycle rule")}
	}
	return append(all, rules.harms...)
}

// keeps says what the bucket keeps of a deleted object. An error or an empty response proves nothing: some
// stores respond to an unknown request with a listing.
func (b *bucket) keeps(ctx context.Context) string {
	lock, err := b.client.GetObjectLockConfiguration(ctx, &s3.GetObjectLockConfigurationInput{Bucket: &b.name})
	if err == nil && lock.ObjectLockConfiguration != nil && lock.ObjectLockConfiguration.ObjectLockEnabled == types.ObjectLockEnabledEnabled {
		return "versions under Object Lock" + retention(lock.ObjectLockConfiguration.Rule)
	}
	if b.seen.versions() {
		return "versions"
	}
	// What was written before versioning was suspended still stays.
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

// hidden reports whether the backup is known to have no object, but older versions.
func (b *bucket) hidden(ctx context.Context) bool {
	listing, stop := context.WithCancel(ctx)
	defer stop()
	if err := b.List(listing, "", func(string, int64) { stop() }); err != nil || listing.Err() != nil {
		return false
	}
	pages := s3.NewListObjectVersionsPaginator(b.client, &s3.ListObjectVersionsInput{Bucket: &b.name, Prefix: new(b.below(""))})
	for n := 0; n < versionPages && pages.HasMorePages(); n++ {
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

// seen records what recent responses reveal of versioning and expiry, for credentials that may not read the configuration.
type seen struct {
	mu                 sync.Mutex
	versioned, expires bool // the last object that was written or read
	deleted, marked    bool // the last deletion
	rules              lifecycle
}

func (s *seen) object(version, expiration *string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.versioned, s.expires = isVersion(version), aws.ToString(expiration) != ""
}

func (s *seen) deletion(marker *bool, version *string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deleted, s.marked = true, aws.ToBool(marker) || isVersion(version)
}

func isVersion(id *string) bool { return id != nil && *id != "" && *id != "null" }

// versions trusts a deletion's response more than a version id, which a store may give without keeping anything.
func (s *seen) versions() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.marked || s.versioned && !s.deleted
}

func (s *seen) expiry() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.expires
}
