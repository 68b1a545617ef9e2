package bucket

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/rowlock/rowlock/internal/base/bucket"
	"github.com/rowlock/rowlock/internal/base/outbound"
)

const (
	awsEndpoint = "s3.amazonaws.com"
	// maxRetries limits the S3 library's attempts per request. It pauses for up to a second between
	// them, so they cover about three seconds. outageRetrier handles longer outages.
	maxRetries = 6
	// stallTimeout aborts a request that makes no progress.
	stallTimeout = time.Minute
	// outageGrace keeps failures that the library's retries resolve out of the log.
	outageGrace = 10 * time.Second
)

// s3 is a Bucket that stores objects under a prefix in an S3 bucket.
type s3 struct {
	endpoint      string
	options       minio.Options
	credentials   *credentialChain
	current       atomic.Pointer[minio.Client]
	regionAssumed atomic.Bool // see confirmRegion
	versioned     atomic.Bool // the last upload created a version

	bucket  string
	prefix  string // empty, or ends in a slash
	text    string
	part    int64 // size in bytes of each part of an upload
	retrier outageRetrier
}

// newS3 returns the S3 bucket at u. It logs outages to the logger of ctx.
func newS3(ctx context.Context, u *url.URL) (*s3, error) {
	return newS3Over(u, outbound.NewTransport(outbound.Config{
		StallTimeout: stallTimeout, KeepAlive: true, CA: os.Getenv("AWS_CA_BUNDLE"), SystemCAs: true,
		Outage: &outbound.Outage{Logger: outbound.Logger(ctx), Service: "s3://" + u.Host, Grace: outageGrace},
	}))
}

// newS3Over is like newS3, but sends all requests through transport.
func newS3Over(u *url.URL, transport http.RoundTripper) (*s3, error) {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w %s: %s", ErrAddress, u.Redacted(), fmt.Sprintf(format, args...))
	}
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return nil, bad("%v", err)
	}
	for key := range q {
		if !slices.Contains([]string{"endpoint", "region", "insecure"}, key) {
			return nil, bad("unknown parameter %q: want endpoint, region or insecure", key)
		}
	}
	if u.User != nil {
		return nil, bad("credentials are not allowed in the URL: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	insecure := q.Get("insecure")
	if !slices.Contains([]string{"", "true", "false"}, insecure) {
		return nil, bad("insecure=%s is neither true nor false", insecure)
	}
	prefix := strings.Trim(u.Path, "/")
	if prefix != "" {
		if err := bucket.CheckName(prefix); err != nil {
			return nil, bad("%q is not a valid prefix", prefix)
		}
		prefix += "/"
	}
	endpoint, secure, err := chooseEndpoint(q)
	if err != nil {
		return nil, bad("%v", err)
	}
	if u.Host == "" {
		return nil, bad("the bucket is missing: s3://bucket/prefix")
	}
	s := &s3{
		endpoint: endpoint, credentials: newCredentialChain(),
		bucket: u.Host, prefix: prefix, text: "s3://" + path.Join(u.Host, prefix), part: partSize,
		retrier: outageRetrier{minWait: time.Minute, maxWait: 15 * time.Minute, pause: time.Second},
	}
	s.options = minio.Options{Creds: credentials.New(s.credentials), Secure: secure, MaxRetries: maxRetries, Transport: transport}
	region := cmp.Or(q.Get("region"), s3utils.GetRegionFromURL(url.URL{Host: endpoint}))
	s.regionAssumed.Store(region == "" && environmentRegion() != "")
	if err := s.connect(cmp.Or(region, environmentRegion())); err != nil {
		return nil, bad("%v", err)
	}
	return s, nil
}

// chooseEndpoint returns the host of the URL's parameters, of the environment or of AWS, in that
// order, and whether it uses TLS.
func chooseEndpoint(q url.Values) (host string, secure bool, err error) {
	secure = q.Get("insecure") != "true"
	if host := q.Get("endpoint"); host != "" || strings.EqualFold(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), "true") {
		return cmp.Or(host, awsEndpoint), secure, nil
	}
	for _, name := range []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"} {
		value := strings.TrimSpace(os.Getenv(name))
		if value == "" {
			continue
		}
		u, err := url.Parse(value)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || u.User != nil || strings.Trim(u.Path, "/") != "" {
			return "", false, fmt.Errorf("%s: want a URL without a path or credentials, such as https://minio.example.com:9000", name)
		}
		if u.Scheme == "http" && q.Get("insecure") == "false" {
			return "", false, fmt.Errorf("insecure=false, but %s is a plain HTTP URL", name)
		}
		return u.Host, u.Scheme == "https", nil
	}
	return awsEndpoint, secure, nil
}

func (s *s3) String() string { return s.text }

// Open fetches the object's size and ETag.
func (s *s3) Open(ctx context.Context, name string) (Object, error) {
	if err := bucket.CheckName(name); err != nil {
		return nil, err
	}
	if err := s.confirmRegion(ctx); err != nil {
		return nil, err
	}
	info, err := s.client().StatObject(ctx, s.bucket, s.prefix+name, minio.StatObjectOptions{})
	if err != nil {
		return nil, s.translateReadError(ctx, "open", name, err)
	}
	return &s3Object{ctx: ctx, bucket: s, name: name, size: info.Size, etag: info.ETag, since: time.Now()}, nil
}

// List lists all objects under the prefix.
func (s *s3) List(ctx context.Context, prefix string) ([]Info, error) {
	if err := s.confirmRegion(ctx); err != nil {
		return nil, err
	}
	var out []Info
	for o := range s.client().ListObjects(ctx, s.bucket, minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true}) {
		if o.Err != nil {
			return nil, s.translateError("list", prefix, o.Err)
		}
		if strings.HasSuffix(o.Key, "/") { // some stores list folders as objects
			continue
		}
		out = append(out, Info{Name: strings.TrimPrefix(o.Key, s.prefix), Size: o.Size, Modified: o.LastModified})
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	slices.SortFunc(out, func(a, b Info) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

// Remove removes the object.
func (s *s3) Remove(ctx context.Context, name string) error {
	if err := bucket.CheckName(name); err != nil {
		return err
	}
	if err := s.confirmRegion(ctx); err != nil {
		return err
	}
	err := s.client().RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{})
	if err == nil || minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return nil
	}
	return s.translateError("remove", name, err)
}

// Discard permanently removes the object's current version. If the bucket has no versions, or
// protects them, it is the same as Remove.
func (s *s3) Discard(ctx context.Context, name string) error {
	if s.versioned.Load() && bucket.CheckName(name) == nil {
		info, err := s.client().StatObject(ctx, s.bucket, s.prefix+name, minio.StatObjectOptions{})
		if err == nil && s.client().RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{VersionID: info.VersionID}) == nil {
			return nil
		}
	}
	return s.Remove(ctx, name)
}

// Store identifies the object store. All of AWS counts as one, because its bucket names are global.
func (s *s3) Store() string {
	if s3utils.IsAmazonEndpoint(url.URL{Host: s.endpoint}) {
		return awsEndpoint
	}
	return strings.TrimSuffix(strings.TrimSuffix(strings.ToLower(s.endpoint), ":443"), ":80")
}
