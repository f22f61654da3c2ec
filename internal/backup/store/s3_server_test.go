//go:build e2e

package store

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"lockstep/configs"
	"lockstep/e2e/harness/stores"
	"lockstep/internal/testkit/storetest"
)

// TestS3 runs against a real server.
func TestS3(t *testing.T) {
	t.Chdir("../../../e2e")
	server := stores.S3(t)
	open := func(more ...string) Store {
		cfg, err := configs.Read("", server.With(more...)(nil), nil)
		if err != nil {
			t.Fatal(err)
		}
		return New(cfg.Backup)
	}
	storetest.Run(t, open(), ErrNotFound, 1100) // more than one page
	inspectRealBucket(t, func() *bucket { return open("backup.to=s3://locked/kafka").(*bucket) })
	if got := Concerns(t.Context(), open()); got != nil {
		t.Errorf("a plain bucket: %q", got)
	}
	credentials := func(text string) string {
		file := filepath.Join(t.TempDir(), "credentials")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "backup.s3.credentials_file=" + file
	}
	for want, setting := range map[string]string{
		"correct the secret":       credentials("aws_access_key_id=node\naws_secret_access_key=hidden"),
		"correct the key":          credentials("aws_access_key_id=hidden\naws_secret_access_key=hidden"),
		"needs the lines":          credentials("hidden"),
		"create the bucket":        "backup.to=s3://other",
		"check backup.s3.endpoint": "backup.s3.endpoint=http://127.0.0.1:1",
	} {
		if err := open(setting).List(t.Context(), "", func(string, int64) {}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

// inspectRealBucket takes the steps of docs/operating/backup.md#configure-the-bucket.
func inspectRealBucket(t *testing.T, open func() *bucket) {
	b, ctx := open(), t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	warns := func(when string, want ...string) {
		t.Helper()
		says := func(c Concern, text string) bool { return strings.Contains(c.String(), text) }
		if got := Concerns(ctx, open()); !slices.EqualFunc(got, want, says) {
			t.Errorf("%s: %q, want %q", when, got, want)
		}
	}
	must(b.client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: &b.name, ObjectLockEnabledForBucket: new(true)}))
	warns("a new bucket", "Object Lock")
	must(nil, b.Put(ctx, "c/g/1", []byte{1}))
	if !b.observations.keepsVersions() {
		t.Error("the response to a put shows no version")
	}
	must(nil, b.Delete(ctx, "c/g/1"))
	if !b.observations.keepsVersions() {
		t.Error("the response to a deletion shows no marker")
	}
	warns("after the deletion", "hidden by delete markers", "Object Lock")
	versions, err := b.client.ListObjectVersions(ctx, &s3.ListObjectVersionsInput{Bucket: &b.name})
	must(nil, err)
	for _, m := range versions.DeleteMarkers {
		must(b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.name, Key: m.Key, VersionId: m.VersionId}))
	}
	must(b.Get(ctx, "c/g/1", 0, 1))
	rule := types.LifecycleRule{ID: new("r"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{Prefix: new("kafka/")},
		NoncurrentVersionExpiration: &types.NoncurrentVersionExpiration{NoncurrentDays: new(int32(14))}}
	apply := func() {
		must(b.client.PutBucketLifecycleConfiguration(ctx, &s3.PutBucketLifecycleConfigurationInput{Bucket: &b.name,
			LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: []types.LifecycleRule{rule}}}))
	}
	apply()
	warns("with the safe rule")
	rule.Expiration = &types.LifecycleExpiration{Days: new(int32(30))}
	apply()
	warns("with an unsafe rule", "expires current objects")
}
