package access

import (
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/sync/singleflight"
)

const (
	// keyRefreshInterval is how often the keys are fetched. A withdrawn key is accepted until the next fetch.
	keyRefreshInterval = 3 * time.Minute
	// maxKeySetBytes bounds the issuer's response. A key with its certificate is about 2 KiB.
	maxKeySetBytes = 8 << 20
	// maxWithdrawnKeys is how many withdrawn keys are remembered. A token of an older one causes a refresh, like that of a new key.
	maxWithdrawnKeys = 16
)

// signingKey is a public key of an issuer. Cached tokens and open streams point to the key that verified them, and end with it.
type signingKey struct {
	public    jose.JSONWebKey
	withdrawn atomic.Bool
}

// keyName identifies a key. The ID alone does not, because it is optional and can be reused.
type keyName struct{ id, thumbprint string }

// keySet holds the keys that an issuer last published. Unlike oidc.RemoteKeySet, it can be refreshed, and it tells which key verified a token.
type keySet struct {
	url        string
	client     *http.Client
	refreshing singleflight.Group

	mu        sync.RWMutex // guards keys and withdrawn
	keys      map[keyName]*signingKey
	withdrawn []*signingKey // oldest first
}

// keepKeysCurrent refreshes the issuer's keys periodically until ctx is done.
func (i *Issuer) keepKeysCurrent(ctx context.Context) {
	ticker := time.NewTicker(keyRefreshInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		known := i.known.Load()
		if known == nil {
			continue
		}
		if err := known.keys.refresh(ctx); err != nil {
			i.recordOutage(err)
		}
	}
}

// refresh replaces the keys with those that the issuer publishes, or keeps them if that fails. Concurrent calls share one request, which
// only the client's timeout ends.
func (s *keySet) refresh(ctx context.Context) error {
	done := s.refreshing.DoChan("", func() (any, error) {
		published, err := s.fetch()
		if err != nil {
			return nil, fmt.Errorf("fetch the signing keys: %w", err)
		}
		s.replace(published)
		return nil, nil
	})
	select {
	case <-ctx.Done():
		return ctx.Err()
	case result := <-done:
		return result.Err
	}
}

func (s *keySet) fetch() (map[keyName]*signingKey, error) {
	request, err := http.NewRequest(http.MethodGet, s.url, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Cache-Control", "no-cache")
	response, err := s.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxKeySetBytes))
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", response.Status, body)
	}
	return decodeKeys(body)
}

// decodeKeys decodes a JSON Web Key Set. It skips the keys that it does not understand (RFC 7517, section 5).
func decodeKeys(body []byte) (map[keyName]*signingKey, error) {
	var set struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if json.Unmarshal(body, &set) != nil || set.Keys == nil {
		return nil, fmt.Errorf("the response is not a key set: %s", body)
	}
	keys := map[keyName]*signingKey{}
	for _, text := range set.Keys {
		var public jose.JSONWebKey
		if json.Unmarshal(text, &public) != nil {
			continue
		}
		if thumbprint, err := public.Thumbprint(crypto.SHA256); err == nil {
			keys[keyName{public.KeyID, string(thumbprint)}] = &signingKey{public: public}
		}
	}
	return keys, nil
}

// replace adopts the published keys, and marks the others as withdrawn.
func (s *keySet) replace(published map[keyName]*signingKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for name, key := range s.keys {
		if published[name] == nil {
			key.withdrawn.Store(true)
			s.withdrawn = append(s.withdrawn, key)
		} else {
			published[name] = key // tokens point to it
		}
	}
	s.keys = published
	if excess := len(s.withdrawn) - maxWithdrawnKeys; excess > 0 {
		s.withdrawn = slices.Delete(s.withdrawn, 0, excess)
	}
}

// verify returns a token's payload and the key that signed it, or nil if the key is unknown. The key may be withdrawn.
func (s *keySet) verify(token *jose.JSONWebSignature) ([]byte, *signingKey) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	id := token.Signatures[0].Header.KeyID
	current := slices.Collect(maps.Values(s.keys))
	for _, key := range slices.Concat(current, s.withdrawn) { // a republished key is in both
		if id != "" && id != key.public.KeyID {
			continue
		}
		if payload, err := token.Verify(&key.public); err == nil {
			return payload, key
		}
	}
	return nil, nil
}

// signatureCheck verifies the signature of one token, and keeps the results that oidc.IDTokenVerifier does not return.
type signatureCheck struct {
	issuer   *discovery
	signer   *signingKey
	fetchErr error
}

// VerifySignature implements oidc.KeySet.
func (c *signatureCheck) VerifySignature(ctx context.Context, text string) (payload []byte, err error) {
	algorithms := []jose.SignatureAlgorithm{jose.RS256} // the default of the verifier, which has already checked the algorithm
	for _, name := range c.issuer.Algorithms {
		algorithms = append(algorithms, jose.SignatureAlgorithm(name))
	}
	token, err := jose.ParseSignedCompact(text, algorithms)
	if err != nil {
		return nil, err
	}
	payload, c.signer = c.issuer.keys.verify(token)
	if c.signer == nil { // the key may be new
		c.fetchErr = c.issuer.keys.refresh(ctx)
		if c.fetchErr != nil {
			return nil, c.fetchErr
		}
		payload, c.signer = c.issuer.keys.verify(token)
	}
	if c.signer == nil || c.signer.withdrawn.Load() {
		return nil, errors.New("none of the issuer's current keys signed it")
	}
	return payload, nil
}
