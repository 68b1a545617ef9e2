package access_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/access/oidctest"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// keyRefresh is long enough for one periodic refresh of the keys.
const keyRefresh = 3*time.Minute + time.Second

// rotatingIssuer is an issuer that can publish the keys of other providers. All those keys have the same ID.
type rotatingIssuer struct {
	*oidctest.Provider
	response atomic.Value           // to a request for the keys; the empty string stands for status 502
	stale    atomic.Pointer[string] // replaces the next response
	fetches  atomic.Int32
}

func startRotatingIssuer(t *testing.T) *rotatingIssuer {
	issuer := &rotatingIssuer{Provider: oidctest.Start(t, "", "")}
	keys := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		issuer.fetches.Add(1)
		response := issuer.response.Load()
		if stale := issuer.stale.Swap(nil); stale != nil {
			response = *stale
		}
		if response == "" {
			w.WriteHeader(http.StatusBadGateway)
		}
		fmt.Fprint(w, response)
	}))
	t.Cleanup(keys.Close)
	issuer.MoveKeys(keys.URL)
	return issuer
}

func (i *rotatingIssuer) publish(keys ...string) {
	i.response.Store(`{"keys":[` + strings.Join(keys, ",") + `]}`)
}

// publishOnce publishes only the given key in the next response, as an outdated replica or cache would.
func (i *rotatingIssuer) publishOnce(key string) {
	i.stale.Store(new(`{"keys":[` + key + `]}`))
}

// newKey returns a public key, and a function that signs a new token with it.
func (i *rotatingIssuer) newKey(t *testing.T) (key string, sign func() string) {
	signer := oidctest.Start(t, "", "")
	response := must[*http.Response](t)(signer.Client().Get(signer.URL + "/keys"))
	defer response.Body.Close()
	var set struct{ Keys []json.RawMessage }
	if err := json.NewDecoder(response.Body).Decode(&set); err != nil {
		t.Fatal(err)
	}
	return string(set.Keys[0]), func() string {
		return signer.IssueClaims("worker", "rowlock", map[string]any{"iss": i.URL, "exp": time.Now().Add(time.Hour).Unix()})
	}
}

// watchUntilEnd opens a stream without a deadline. The channel receives the error that ends it.
func (c *oidcCluster) watchUntilEnd(token string) <-chan error {
	ctx := metadata.AppendToOutgoingContext(c.t.Context(), "authorization", "Bearer "+token)
	watch, err := pb.NewWatchServiceClient(c.conn).Watch(ctx, &pb.WatchRequest{Queue: "shop"})
	if err != nil {
		c.t.Fatal(err)
	}
	must[*pb.WatchResponse](c.t)(watch.Recv())
	ended := make(chan error, 1)
	go func() {
		for err == nil {
			_, err = watch.Recv()
		}
		ended <- err
	}()
	return ended
}

func TestWithdrawnKeyEndsItsTokens(t *testing.T) {
	issuer := startRotatingIssuer(t)
	first, signFirst := issuer.newKey(t)
	second, signSecond := issuer.newKey(t)
	third, signThird := issuer.newKey(t)
	simulate(t, func(t *testing.T) {
		c := startOIDC(t, issuerOf(issuer.Provider))
		c.grantReader(&pb.CreateTokenRequest{Name: "shop", Subject: "worker"})
		issuer.publish(first, `{"kty":"unknown"}`, second)
		withdrawn, kept := signFirst(), signSecond()
		withdrawnStream, keptStream := c.watchUntilEnd(withdrawn), c.watchUntilEnd(kept)

		issuer.publish(second)
		time.Sleep(keyRefresh)
		if len(withdrawnStream) == 0 || status.Code(<-withdrawnStream) != codes.Unauthenticated {
			t.Error("the stream of the withdrawn key did not end as unauthenticated")
		}
		if len(keptStream) > 0 {
			t.Errorf("the stream of the remaining key ended: %v", <-keptStream)
		}
		c.expect(withdrawn, "Unauthenticated")
		c.expect(signFirst(), "Unauthenticated")
		c.expect(kept, "shop shop")

		issuer.publish(third)
		c.expect(signThird(), "shop shop") // an unknown key causes a refresh
		c.expect(kept, "Unauthenticated")
	})
}

func TestKeysOutlastAnOutageOfTheIssuer(t *testing.T) {
	issuer := startRotatingIssuer(t)
	key, sign := issuer.newKey(t)
	simulate(t, func(t *testing.T) {
		c := startOIDC(t, issuerOf(issuer.Provider))
		c.grantReader(&pb.CreateTokenRequest{Name: "shop", Subject: "worker"})
		issuer.publish(key)
		token := sign()
		c.expect(token, "shop shop")
		for _, response := range []string{"", `{"error":"maintenance"}`} {
			issuer.response.Store(response)
			time.Sleep(keyRefresh)
			c.expect(token, "shop shop")
			c.expect(sign(), "shop shop")
		}
		issuer.publish()
		issuer.GoAway(true) // the discovery document is unavailable
		time.Sleep(keyRefresh)
		c.expect(sign(), "shop shop")
		issuer.GoAway(false)
		time.Sleep(keyRefresh)
		c.expect(token, "Unauthenticated")
	})
}

func TestKeysAreFoundAfterTheyMove(t *testing.T) {
	issuer := startRotatingIssuer(t)
	old, signOld := issuer.newKey(t)
	successor := oidctest.Start(t, "", "")
	simulate(t, func(t *testing.T) {
		c := startOIDC(t, issuerOf(issuer.Provider))
		c.grantReader(&pb.CreateTokenRequest{Name: "shop", Subject: "worker"})
		issuer.publish(old)
		token := signOld()
		c.expect(token, "shop shop")

		issuer.MoveKeys(successor.URL + "/keys") // the old address still serves the old key
		claims := map[string]any{"iss": issuer.URL, "exp": time.Now().Add(time.Hour).Unix()}
		c.expect(successor.IssueClaims("worker", "rowlock", claims), "shop shop")
		c.expect(token, "Unauthenticated")
	})
}

func TestOneStaleResponseRefusesNoToken(t *testing.T) {
	issuer := startRotatingIssuer(t)
	first, _ := issuer.newKey(t)
	second, signSecond := issuer.newKey(t)
	third, signThird := issuer.newKey(t)
	simulate(t, func(t *testing.T) {
		c := startOIDC(t, issuerOf(issuer.Provider))
		c.grantReader(&pb.CreateTokenRequest{Name: "shop", Subject: "worker"})
		issuer.publish(first, second)
		token := signSecond()
		c.expect(token, "shop shop")

		issuer.publishOnce(first)
		time.Sleep(keyRefresh)
		c.expect(token, "shop shop")
		c.expect(signSecond(), "shop shop")

		time.Sleep(keyRefresh)
		stream := c.watchUntilEnd(token)
		issuer.publishOnce(first)
		time.Sleep(keyRefresh)
		if err := <-stream; status.Code(err) != codes.Unavailable {
			t.Errorf("the stream ended with %v, want an error that clients retry", err)
		}

		issuer.publish(first, second, third)
		issuer.publishOnce(first)
		c.expect(signThird(), "shop shop") // the first token of a new key
	})
}

func TestKeyFetchLimitDelaysRequests(t *testing.T) {
	issuer := startRotatingIssuer(t)
	first, signFirst := issuer.newKey(t)
	second, signSecond := issuer.newKey(t)
	simulate(t, func(t *testing.T) {
		c := startOIDC(t, issuerOf(issuer.Provider))
		c.grantReader(&pb.CreateTokenRequest{Name: "shop", Subject: "worker"})
		issuer.publish(first)
		withdrawn := signFirst()
		c.expect(withdrawn, "shop shop")
		issuer.publish()
		time.Sleep(keyRefresh)

		issuer.fetches.Store(0)
		began := time.Now()
		var workers sync.WaitGroup
		for range 5 {
			workers.Go(func() {
				for range 10 {
					sent := time.Now()
					c.expect(withdrawn, "Unauthenticated")
					if waited := time.Since(sent); waited > 3*time.Second {
						t.Errorf("a request waited for %s", waited)
					}
				}
			})
		}
		workers.Wait()
		allowed := 10 + int32(time.Since(began).Seconds())
		if got := issuer.fetches.Load(); got < 10 || got > allowed {
			t.Errorf("the withdrawn key caused %d fetches, want 10 to %d", got, allowed)
		}

		issuer.publish(second)
		c.expect(signSecond(), "shop shop") // the limit is exhausted
	})
}
