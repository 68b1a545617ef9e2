package kubeapi

import (
	"context"
	"errors"
	"net/http"
	"net/url"
)

// Secret is a Kubernetes Secret.
type Secret struct {
	Metadata Metadata          `json:"metadata"`
	Data     map[string][]byte `json:"data"`
}

// Metadata identifies an object and its version.
type Metadata struct {
	Name            string            `json:"name"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
}

// Secrets reads and writes the Secrets of a namespace.
type Secrets struct {
	Client    *Client
	Namespace string
}

func (s Secrets) path() string {
	return "/api/v1/namespaces/" + url.PathEscape(s.Namespace) + "/secrets"
}

// Get returns a Secret, or nil if it does not exist.
func (s Secrets) Get(ctx context.Context, name string) (*Secret, error) {
	secret := &Secret{}
	err := s.Client.Do(ctx, http.MethodGet, s.path()+"/"+url.PathEscape(name), nil, secret)
	if failure, ok := errors.AsType[*StatusError](err); ok && failure.Code == http.StatusNotFound {
		return nil, nil
	}
	return secret, err
}

// Put creates a Secret, or patches it if it has a resource version. It fails if another writer has
// created or changed the Secret.
func (s Secrets) Put(ctx context.Context, secret *Secret) error {
	if secret.Metadata.ResourceVersion == "" {
		return s.Client.Do(ctx, http.MethodPost, s.path(), secret, secret)
	}
	return s.Client.Do(ctx, http.MethodPatch, s.path()+"/"+url.PathEscape(secret.Metadata.Name), secret, secret)
}
