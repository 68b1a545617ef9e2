package alert

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rowlock/rowlock/internal/base/network"
	"github.com/rowlock/rowlock/internal/base/outbound"
)

// Credentials authenticate a server to webhooks. They are part of the server's configuration and
// not of an alert, so the author of an alert can neither name a file nor choose who receives them.
type Credentials struct {
	Files outbound.Credentials
	// URLs lists the webhooks for which Files are used. Each entry also covers the paths below it.
	URLs []string
}

// CheckURLs validates URLs. The error does not quote them.
func (c Credentials) CheckURLs() error {
	for _, text := range c.URLs {
		if err := CheckURL(text); err != nil {
			return err
		}
		switch u, _ := url.Parse(text); {
		case u.User != nil || u.RawQuery != "":
			return errors.New("want URLs without a user or a query")
		case c.Files.UsesTLS() && u.Scheme != "https":
			return errors.New("a CA or client certificate requires https URLs")
		}
	}
	return nil
}

// covers reports whether a webhook may receive the credentials.
func (c Credentials) covers(u *url.URL) bool {
	if strings.Contains(u.Path, "..") { // the receiver could resolve it to a path that is not covered
		return false
	}
	return slices.ContainsFunc(c.URLs, func(text string) bool {
		base, err := url.Parse(text)
		return err == nil && base.Scheme == u.Scheme && authority(base) == authority(u) &&
			strings.HasPrefix(u.EscapedPath()+"/", strings.TrimSuffix(base.EscapedPath(), "/")+"/")
	})
}

// authority returns a URL's host, and its port unless that is the default.
func authority(u *url.URL) string {
	port := ":80"
	if u.Scheme == "https" {
		port = ":443"
	}
	return strings.TrimSuffix(strings.ToLower(u.Host), port)
}

// UseCredentials sets the credentials for notifications. It must be called before Run.
func (k *Keeper) UseCredentials(c Credentials) { k.sender = newSender(c, k.sender.network) }

// UseNetwork sends notifications over n. Nil selects TCP, with the proxy of the environment. It
// must be called before Run.
func (k *Keeper) UseNetwork(n network.Network) { k.sender = newSender(k.sender.credentials, n) }

// Refuse makes every notification fail with err, without a request. Nil allows them. It must be
// called after UseCredentials and UseNetwork, and before Run.
func (k *Keeper) Refuse(err error) { k.sender.refusal = err }

// sender sends requests with or without the credentials, depending on their URL.
type sender struct {
	credentials              Credentials
	network                  network.Network
	anonymous, authenticated *http.Client
	refusal                  error // see Keeper.Refuse
}

func newSender(c Credentials, n network.Network) *sender {
	return &sender{credentials: c, network: n, anonymous: newClient(outbound.Credentials{}, n), authenticated: newClient(c.Files, n)}
}

func (s *sender) do(r *http.Request, id string, body []byte) (*http.Response, error) {
	if s.refusal != nil {
		return nil, s.refusal
	}
	if !s.credentials.covers(r.URL) {
		return s.anonymous.Do(r)
	}
	if _, err := s.credentials.Files.Authenticate(r, id, body, time.Now()); err != nil {
		return nil, err
	}
	return s.authenticated.Do(r)
}

// withholds reports whether the server has credentials that it does not send to a webhook.
func (s *sender) withholds(u *url.URL) bool {
	return len(s.credentials.URLs) > 0 && !s.credentials.covers(u)
}
