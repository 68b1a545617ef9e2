package bucket

import (
	"cmp"
	"context"
	"errors"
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

// This file turns an s3:// address into a client, and has the simple operations: Open, List, Remove
// and Discard. Uploads are in s3put.go and downloads in s3object.go. The search for credentials is
// in s3credentials.go, and that for the bucket's region in s3region.go.

const (
	awsEndpoint = "s3.amazonaws.com"
	// maxRetries limits the S3 library's attempts per request. It pauses for up to a second between
	// them, so they cover about three seconds. outageRetrier handles longer outages.
	maxRetries = 6
	// stallTimeout aborts a request that makes no progress.
	stallTimeout = time.Minute
	// outageGrace is how long requests must fail before an outage is logged. Failures that the
	// library's retries resolve are shorter, and so stay out of the log.
	outageGrace = 10 * time.Second
)

// s3 is a Bucket that stores objects under a prefix in an S3 bucket.
type s3 struct {
	endpoint      string // host, with an optional port
	options       minio.Options
	credentials   *credentialChain
	current       atomic.Pointer[minio.Client] // replaced if the region turns out to be wrong
	regionAssumed atomic.Bool                  // the region is an unconfirmed guess
	versioned     atomic.Bool                  // the last upload created a version

	bucket  string
	prefix  string // empty, or ends in a slash
	text    string // the address without its parameters, for messages
	part    int64  // size in bytes of each part of an upload
	retrier outageRetrier
}

// newS3 returns the S3 bucket at address. It logs outages to the logger of ctx.
func newS3(ctx context.Context, address *url.URL) (*s3, error) {
	transport := outbound.NewTransport(outbound.Config{
		StallTimeout: stallTimeout,
		KeepAlive:    true,
		CA:           os.Getenv("AWS_CA_BUNDLE"),
		SystemCAs:    true,
		Outage: &outbound.Outage{
			Logger:  outbound.Logger(ctx),
			Service: "s3://" + address.Host,
			Grace:   outageGrace,
		},
	})
	return newS3Over(address, transport)
}

// newS3Over is like newS3, but sends all requests through transport.
func newS3Over(address *url.URL, transport http.RoundTripper) (*s3, error) {
	invalid := func(why error) error {
		return fmt.Errorf("%w %s: %s", ErrAddress, address.Redacted(), why.Error())
	}
	parsed, err := parseS3Address(address)
	if err != nil {
		return nil, invalid(err)
	}

	chain := newCredentialChain()
	s := &s3{
		endpoint: parsed.endpoint,
		options: minio.Options{
			Creds:      credentials.New(chain),
			Secure:     parsed.secure,
			MaxRetries: maxRetries,
			Transport:  transport,
		},
		credentials: chain,
		bucket:      parsed.bucket,
		prefix:      parsed.prefix,
		text:        "s3://" + path.Join(parsed.bucket, parsed.prefix),
		part:        partSize,
		retrier: outageRetrier{
			minWait: time.Minute,
			maxWait: 15 * time.Minute,
			pause:   time.Second,
		},
	}

	// The environment's region need not be that of the bucket, so it is only an assumption.
	region := parsed.region
	if region == "" {
		region = environmentRegion()
		s.regionAssumed.Store(region != "")
	}
	if err := s.connect(region); err != nil {
		return nil, invalid(err)
	}
	return s, nil
}

// s3Address is the meaning of an s3:// URL.
type s3Address struct {
	bucket   string
	prefix   string // empty, or ends in a slash
	endpoint string
	secure   bool   // whether the endpoint uses TLS
	region   string // empty if neither the URL nor the endpoint's name has one
}

// parseS3Address validates an s3:// URL, and chooses its endpoint.
func parseS3Address(address *url.URL) (s3Address, error) {
	query, err := url.ParseQuery(address.RawQuery)
	if err != nil {
		return s3Address{}, err
	}
	for key := range query {
		if !slices.Contains([]string{"endpoint", "region", "insecure"}, key) {
			return s3Address{}, fmt.Errorf(
				"unknown parameter %q: want endpoint, region or insecure", key)
		}
	}
	if address.User != nil {
		return s3Address{}, errors.New(
			"credentials are not allowed in the URL: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	insecure := query.Get("insecure")
	if !slices.Contains([]string{"", "true", "false"}, insecure) {
		return s3Address{}, fmt.Errorf("insecure=%s is neither true nor false", insecure)
	}

	prefix := strings.Trim(address.Path, "/")
	if prefix != "" {
		if err := bucket.CheckName(prefix); err != nil {
			return s3Address{}, fmt.Errorf("%q is not a valid prefix", prefix)
		}
		prefix += "/"
	}

	endpoint, secure, err := chooseEndpoint(query)
	if err != nil {
		return s3Address{}, err
	}
	if address.Host == "" {
		return s3Address{}, errors.New("the bucket is missing: s3://bucket/prefix")
	}
	return s3Address{
		bucket:   address.Host,
		prefix:   prefix,
		endpoint: endpoint,
		secure:   secure,
		region:   cmp.Or(query.Get("region"), s3utils.GetRegionFromURL(url.URL{Host: endpoint})),
	}, nil
}

// chooseEndpoint returns the host to connect to, and whether it uses TLS. The host comes from the
// URL's endpoint parameter, or else from the environment. The default is AWS.
func chooseEndpoint(query url.Values) (host string, secure bool, err error) {
	secure = query.Get("insecure") != "true"
	if host := query.Get("endpoint"); host != "" {
		return host, secure, nil
	}
	if strings.EqualFold(os.Getenv("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS"), "true") {
		return awsEndpoint, secure, nil
	}

	for _, variable := range []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"} {
		value := strings.TrimSpace(os.Getenv(variable))
		if value == "" {
			continue
		}
		endpoint, err := url.Parse(value)
		if err != nil || !isEndpointURL(endpoint) {
			return "", false, fmt.Errorf(
				"%s: want a URL without a path or credentials, such as https://minio.example.com:9000",
				variable)
		}
		if endpoint.Scheme == "http" && query.Get("insecure") == "false" {
			return "", false, fmt.Errorf("insecure=false, but %s is a plain HTTP URL", variable)
		}
		return endpoint.Host, endpoint.Scheme == "https", nil
	}
	return awsEndpoint, secure, nil
}

// isEndpointURL reports whether u is an HTTP or HTTPS URL with a host, and without a path or
// credentials.
func isEndpointURL(u *url.URL) bool {
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	hasPath := strings.Trim(u.Path, "/") != ""
	return isHTTP && u.Host != "" && u.User == nil && !hasPath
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
	return &s3Object{
		ctx:    ctx,
		bucket: s,
		name:   name,
		size:   info.Size,
		etag:   info.ETag,
		since:  time.Now(),
	}, nil
}

// List lists all objects under the prefix, sorted by name.
func (s *s3) List(ctx context.Context, prefix string) ([]Info, error) {
	if err := s.confirmRegion(ctx); err != nil {
		return nil, err
	}

	var objects []Info
	options := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true}
	for object := range s.client().ListObjects(ctx, s.bucket, options) {
		if object.Err != nil {
			return nil, s.translateError("list", prefix, object.Err)
		}
		if strings.HasSuffix(object.Key, "/") { // some stores list folders as objects
			continue
		}
		objects = append(objects, Info{
			Name:     strings.TrimPrefix(object.Key, s.prefix),
			Size:     object.Size,
			Modified: object.LastModified,
		})
	}
	if err := ctx.Err(); err != nil {
		return nil, err // the listing may be incomplete
	}

	slices.SortFunc(objects, func(a, b Info) int { return strings.Compare(a.Name, b.Name) })
	return objects, nil
}

// Remove removes the object. An object that does not exist is not an error.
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
	if s.versioned.Load() {
		if err := s.removeCurrentVersion(ctx, name); err == nil {
			return nil
		}
	}
	return s.Remove(ctx, name)
}

func (s *s3) removeCurrentVersion(ctx context.Context, name string) error {
	if err := bucket.CheckName(name); err != nil {
		return err
	}
	key := s.prefix + name
	info, err := s.client().StatObject(ctx, s.bucket, key, minio.StatObjectOptions{})
	if err != nil {
		return err
	}
	options := minio.RemoveObjectOptions{VersionID: info.VersionID}
	return s.client().RemoveObject(ctx, s.bucket, key, options)
}

// Store identifies the object store. All of AWS counts as one, because its bucket names are global.
func (s *s3) Store() string {
	if s3utils.IsAmazonEndpoint(url.URL{Host: s.endpoint}) {
		return awsEndpoint
	}
	host := strings.ToLower(s.endpoint)
	host = strings.TrimSuffix(host, ":443")
	return strings.TrimSuffix(host, ":80")
}
