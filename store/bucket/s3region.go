package bucket

import (
	"cmp"
	"context"
	"net/http"

	"github.com/minio/minio-go/v7"
)

// environmentRegion returns the region that the AWS variables name, if any.
func environmentRegion() string {
	return cmp.Or(variable("AWS_REGION"), variable("AWS_DEFAULT_REGION"))
}

// connect replaces the client with one for the given region. With an empty region, the client looks
// it up.
func (s *s3) connect(region string) error {
	options := s.options
	options.Region = region
	client, err := minio.New(s.endpoint, &options)
	if err != nil {
		return err
	}
	client.SetAppInfo("rowlock", "1")
	s.current.Store(client)
	return nil
}

func (s *s3) client() *minio.Client { return s.current.Load() }

// confirmRegion checks a region that came from the environment. A platform sets it to the region in
// which the process runs, but backups are often kept in another one, and the S3 library does not
// follow a store's correction once it has been given a region.
func (s *s3) confirmRegion(ctx context.Context) error {
	if !s.regionAssumed.Load() {
		return nil
	}
	_, err := s.listOne(ctx)
	if err != nil && isTransient(err) {
		return s.translateError("list", "", err)
	}
	if r := minio.ToErrorResponse(err); r.StatusCode == http.StatusBadRequest || r.StatusCode/100 == 3 {
		if err := s.connect(r.Region); err != nil {
			return err
		}
	}
	s.regionAssumed.Store(err != nil && !isResponse(err))
	return nil
}
