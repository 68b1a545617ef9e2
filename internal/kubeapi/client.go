package kubeapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/outbound"
)

const (
	accountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
	// maxResponse exceeds the largest object that etcd stores.
	maxResponse = 4 << 20
)

// Client is a client of one API server.
type Client struct {
	Server  string        // https://host:port
	Account string        // the directory with token and ca.crt
	Timeout time.Duration // per request
}

// InPod returns the client for the variables and files that Kubernetes gives to a container.
func InPod(getenv func(string) string, timeout time.Duration) (*Client, error) {
	host := getenv("KUBERNETES_SERVICE_HOST")
	port := getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("not running in a pod: KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set")
	}
	return &Client{Server: "https://" + net.JoinHostPort(host, port), Account: accountDir, Timeout: timeout}, nil
}

// StatusError is a response that reports a failure.
type StatusError struct {
	Code    int
	Message string `json:"message"`
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("the API server returned %d: %s", e.Code, e.Message)
}

// Do sends in as JSON, unless it is nil, and decodes the response into out. A PATCH is a JSON merge
// patch.
func (c *Client) Do(ctx context.Context, method, path string, in, out any) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	token, err := os.ReadFile(filepath.Join(c.Account, "token")) // Kubernetes renews it
	if err != nil {
		return err
	}
	var body []byte
	if in != nil {
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, c.Server+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	request.Header.Set("Accept", "application/json")
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	transport := outbound.NewTransport(outbound.Config{CA: filepath.Join(c.Account, "ca.crt"), Direct: true}) // an in-cluster address
	response, err := transport.RoundTrip(request)
	if err != nil {
		return c.unreachable(err)
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(response.Body, maxResponse)); err != nil {
		return c.unreachable(err)
	}
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusCreated {
		failure := &StatusError{}
		if json.Unmarshal(body, failure) != nil || failure.Message == "" {
			failure.Message = http.StatusText(response.StatusCode)
		}
		failure.Code = response.StatusCode
		return failure
	}
	if err := json.Unmarshal(body, out); err != nil {
		return fmt.Errorf("the API server's response: %w", err)
	}
	return nil
}

func (c *Client) unreachable(err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the API server at %s did not respond within %s", c.Server, c.Timeout)
	}
	return fmt.Errorf("the API server, %s: %w", c.Server, err)
}
