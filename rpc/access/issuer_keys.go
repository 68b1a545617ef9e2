package access

import (
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
)

const (
	// keyRefreshInterval is how often the keys are fetched. A withdrawn key is accepted until the
	// next fetch.
	keyRefreshInterval = 3 * time.Minute
	// maxKeySetBytes bounds the issuer's response. A key with its certificate is about 2 KiB.
	maxKeySetBytes = 8 << 20
	// Anyone can cause a fetch with an invalid token. After keyFetchBurst fetches, the next ones
	// are therefore keyFetchInterval apart.
	keyFetchBurst    = 10
	keyFetchInterval = time.Second
	// keyLookups is how many responses must lack a token's key before the token is refused. Some
	// workers stop when their token is refused. The first response can be stale, or belong to a
	// fetch that began before the key was published.
	keyLookups = 2
)

// signingKey is a public key of an issuer. Cached tokens and open streams point to the key that
// verified them, and end with it.
type signingKey struct {
	public    jose.JSONWebKey
	withdrawn atomic.Bool
}

// keyName identifies a key. The ID alone does not, because it is optional and can be reused.
type keyName struct{ id, thumbprint string }

// keySet holds the keys that an issuer last published. Unlike oidc.RemoteKeySet, it can be
// refreshed, and it tells which key verified a token.
type keySet struct {
	locate     func() (url string, err error)
	client     *http.Client
	refreshing singleflight.Group
	fetches    *rate.Limiter

	mu   sync.RWMutex // guards keys
	keys map[keyName]*signingKey
}

func newKeySet(locate func() (string, error), client *http.Client) *keySet {
	fetches := rate.NewLimiter(rate.Every(keyFetchInterval), keyFetchBurst)
	return &keySet{locate: locate, client: client, fetches: fetches}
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

// refresh replaces the keys with those that the issuer publishes, or keeps them if that fails.
// Concurrent calls share one request, which only the client's timeout ends. The limit on fetches
// delays that request, because a refusal would also affect the tokens of a new key.
func (s *keySet) refresh(ctx context.Context) error {
	done := s.refreshing.DoChan("", func() (any, error) {
		time.Sleep(s.fetches.Reserve().Delay())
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
	url, err := s.locate()
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequest(http.MethodGet, url, nil)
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

// decodeKeys decodes a JSON Web Key Set. It skips the keys that it does not understand (RFC 7517,
// section 5).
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
		} else {
			published[name] = key // tokens point to it
		}
	}
	s.keys = published
}

// verify returns a token's payload and the key that signed it, or nil if that key is not in the set.
func (s *keySet) verify(token *jose.JSONWebSignature) ([]byte, *signingKey) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	id := token.Signatures[0].Header.KeyID
	for _, key := range s.keys {
		if id != "" && id != key.public.KeyID {
			continue
		}
		if payload, err := token.Verify(&key.public); err == nil {
			return payload, key
		}
	}
	return nil, nil
}

// signatureCheck verifies the signature of one token, and keeps the results that
// oidc.IDTokenVerifier does not return.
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
	for lookups := 0; c.signer == nil && lookups < keyLookups; lookups++ {
		c.fetchErr = c.issuer.keys.refresh(ctx)
		if c.fetchErr != nil {
			return nil, c.fetchErr
		}
		payload, c.signer = c.issuer.keys.verify(token)
	}
	if c.signer == nil {
		return nil, errors.New("none of the issuer's current keys signed it")
	}
	return payload, nil
}
