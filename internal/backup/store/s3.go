package store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"lockstep/configs"
)

const (
	// requestTimeout is long enough for an object of the usual size at 1 Mbit/s.
	requestTimeout = 3 * time.Minute
	// idleConnections is enough to reuse a connection for every request. A reader uses 32 for headers, and 32 for batches.
	idleConnections = 96
)

type bucket struct {
	client       *s3.Client
	name, prefix string
	observations observations
}

func newS3(name, prefix string, cfg configs.S3) *bucket {
	region := cmp.Or(cfg.Region, "us-east-1")
	o := s3.Options{Region: region, Credentials: aws.NewCredentialsCache(&credentials{cfg: cfg, region: region}),
		HTTPClient: awshttp.NewBuildableClient().WithTimeout(requestTimeout).WithTransportOptions(func(t *http.Transport) {
			t.MaxIdleConns = idleConnections
			t.MaxIdleConnsPerHost = idleConnections
		}),
		// Some S3-compatible stores reject the checksums that the SDK adds by default.
		RequestChecksumCalculation: aws.RequestChecksumCalculationWhenRequired,
		ResponseChecksumValidation: aws.ResponseChecksumValidationWhenRequired}
	if cfg.Endpoint != "" {
		o.BaseEndpoint = &cfg.Endpoint
		o.UsePathStyle = !cfg.VirtualHost
	}
	return &bucket{client: s3.New(o), name: name, prefix: strings.Trim(prefix, "/")}
}

func (b *bucket) key(name string) *string { return new(path.Join(b.prefix, name)) }

// folderPrefix returns the common prefix of the keys in a folder.
func (b *bucket) folderPrefix(folder string) string {
	return strings.TrimPrefix(*b.key(folder)+"/", "/")
}

func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	sum := md5.Sum(data) // required by buckets with Object Lock
	out, err := b.client.PutObject(ctx, &s3.PutObjectInput{Bucket: &b.name, Key: b.key(name), Body: bytes.NewReader(data),
		ContentMD5: new(base64.StdEncoding.EncodeToString(sum[:]))})
	if err == nil {
		b.observations.recordObject(out.VersionId, out.Expiration)
	}
	return b.explain(err)
}

func (b *bucket) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	out, err := b.client.GetObject(ctx, &s3.GetObjectInput{Bucket: &b.name, Key: b.key(name), Range: new(fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))})
	switch errorCode(err) {
	case "InvalidRange":
		return nil, nil
	case "NoSuchKey":
		return nil, ErrNotFound
	case "InvalidObjectState":
		return nil, fmt.Errorf("%w: %w", ErrUnreadable, b.explain(err))
	}
	if err != nil {
		return nil, b.explain(err)
	}
	defer out.Body.Close()
	b.observations.recordObject(out.VersionId, out.Expiration)
	data := bytes.NewBuffer(make([]byte, 0, length+bytes.MinRead))
	_, err = data.ReadFrom(io.LimitReader(out.Body, length))
	return data.Bytes(), b.explain(err)
}

func (b *bucket) List(ctx context.Context, folder string, visit func(string, int64)) error {
	prefix := b.folderPrefix(folder)
	pages := s3.NewListObjectsV2Paginator(b.client, &s3.ListObjectsV2Input{Bucket: &b.name, Prefix: &prefix})
	for pages.HasMorePages() {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return b.explain(err)
		}
		if !isListing(page) {
			return fmt.Errorf("the bucket %s responds with something other than a complete listing; "+
				"check that backup.s3.endpoint names a store that supports ListObjectsV2, and check any proxy in front of it", b.name)
		}
		for _, o := range page.Contents {
			if key := aws.ToString(o.Key); !strings.HasSuffix(key, "/") { // some stores list folders
				visit(path.Join(folder, strings.TrimPrefix(key, prefix)), aws.ToInt64(o.Size))
			}
		}
	}
	return nil
}

// isListing reports whether a page ends a listing, or says where it continues. The SDK takes any other body with status 200, such as
// a web page, for the last page of an empty folder.
func isListing(page *s3.ListObjectsV2Output) bool {
	if aws.ToBool(page.IsTruncated) {
		return aws.ToString(page.NextContinuationToken) != ""
	}
	return page.IsTruncated != nil || page.Name != nil
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	out, err := b.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &b.name, Key: b.key(name)})
	if err == nil {
		b.observations.recordDeletion(out.DeleteMarker, out.VersionId)
	} else if errorCode(err) == "NoSuchKey" {
		return nil
	}
	return b.explain(err)
}

func errorCode(err error) string {
	if apiErr, ok := errors.AsType[smithy.APIError](err); ok {
		return apiErr.ErrorCode()
	}
	return ""
}

// remedies maps S3 error codes to advice for the operator.
var remedies = map[string]string{
	"NoSuchBucket":                 "create the bucket, or correct backup.to",
	"InvalidAccessKeyId":           "correct the key in backup.s3.credentials_file",
	"SignatureDoesNotMatch":        "correct the secret in backup.s3.credentials_file, and check backup.s3.region",
	"AccessDenied":                 "check backup.s3.credentials_file, or the role; it must be allowed to put, get, list and delete objects there",
	"AuthorizationHeaderMalformed": "correct backup.s3.region",
	"PermanentRedirect":            "correct backup.s3.region",
	"InvalidObjectState":           "the object is in an archive class; have the store restore it, and exclude the backup from the lifecycle rule that moved it, " + seeManual,
	"RequestTimeTooSkewed":         "set this machine's clock",
}

// explain adds advice to an error. It omits the store's own message, which may quote the request with its credentials.
func (b *bucket) explain(err error) error {
	if credentialsErr, ok := errors.AsType[*credentialsError](err); ok {
		return credentialsErr
	}
	switch code := errorCode(err); {
	case err == nil:
		return nil
	case code != "":
		return fmt.Errorf("the bucket %s responds with %.100q: %s", b.name, code, cmp.Or(remedies[code], "see the store's log"))
	}
	return fmt.Errorf("the bucket %s cannot be reached; check backup.s3.endpoint and the network: %w", b.name, err)
}
