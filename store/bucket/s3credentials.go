package bucket

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// credentialChain uses the first source that has credentials, and then stays with it. Until one
// has any, requests are unsigned, which a public bucket accepts. Unlike the S3 library's chain, it
// keeps the sources' errors, because they are the real cause if the bucket then denies a request.
type credentialChain struct {
	sources []credentialSource
	current *credentialSource // guarded by the lock of the credentials.Credentials that wraps the chain
	problem atomic.Pointer[string]
}

type credentialSource struct {
	name string
	credentials.Provider
}

func newCredentialChain() *credentialChain {
	c := &credentialChain{sources: []credentialSource{
		{"the environment", &credentials.EnvAWS{}}, {"the AWS profile", &credentials.FileAWSCredentials{}},
	}}
	role := &credentials.IAM{Region: environmentRegion()}
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		role.Endpoint = variable("AWS_ENDPOINT_URL_STS")
		c.sources = append(c.sources, credentialSource{"the web identity role (AWS_ROLE_ARN)", role})
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "", os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		c.sources = append(c.sources, credentialSource{"the container's role (ECS or EKS Pod Identity)", role})
	case !strings.EqualFold(variable("AWS_EC2_METADATA_DISABLED"), "true"):
		role.Endpoint = strings.TrimSuffix(variable("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
		c.sources = append(c.sources, credentialSource{"the instance role", role})
	}
	return c
}

func variable(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// RetrieveWithCredContext implements credentials.Provider.
func (c *credentialChain) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	if c.current != nil {
		return c.current.refresh(cc)
	}

	var failures []string
	for _, s := range c.sources {
		value, err := s.RetrieveWithCredContext(cc)
		if value.AccessKeyID != "" || value.SecretAccessKey != "" {
			c.use(&s, append(failures, "check the credentials from "+s.name+" and their permissions"))
			return value, nil
		}
		// Most machines have no profile, so missing files are a failure only if a profile was
		// requested.
		_, profile := s.Provider.(*credentials.FileAWSCredentials)
		if err != nil && (!profile || !errors.Is(err, fs.ErrNotExist) || os.Getenv("AWS_PROFILE") != "") {
			failures = append(failures, fmt.Sprintf("cannot get credentials from %s: %v", s.name, err))
		}
	}
	c.use(nil, append(failures, "no credentials were found, so the request was unsigned: set AWS_ACCESS_KEY_ID and "+
		"AWS_SECRET_ACCESS_KEY, or assign a role"))
	return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
}

// refresh renews credentials that have expired. Its error is no response from the store, so the
// request is retried.
func (s *credentialSource) refresh(cc *credentials.CredContext) (credentials.Value, error) {
	value, err := s.RetrieveWithCredContext(cc)
	if err == nil && value.AccessKeyID == "" {
		err = errors.New("it has none")
	}
	if err != nil {
		return value, fmt.Errorf("cannot refresh the credentials from %s: %w", s.name, err)
	}
	return value, nil
}

func (c *credentialChain) use(source *credentialSource, notes []string) {
	problem := strings.Join(notes, "; ")
	c.current = source
	c.problem.Store(&problem)
}

// Retrieve implements credentials.Provider.
func (c *credentialChain) Retrieve() (credentials.Value, error) {
	return c.RetrieveWithCredContext(nil)
}

// IsExpired implements credentials.Provider.
func (c *credentialChain) IsExpired() bool { return c.current == nil || c.current.IsExpired() }

// advice says what to check after a request was denied.
func (c *credentialChain) advice() string {
	if problem := c.problem.Load(); problem != nil {
		return *problem
	}
	return "check the credentials and their permissions"
}
