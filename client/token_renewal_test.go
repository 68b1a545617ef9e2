package client_test

import (
	"errors"
	"slices"
	"strconv"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	"github.com/rowlock/rowlock/client"
)

func TestWaitContinuesWithANewToken(t *testing.T) {
	server := startFakeWatch(t)
	rotated := client.Token(func() (string, error) { // it changes with each rejection
		server.mu.Lock()
		defer server.mu.Unlock()
		return strconv.Itoa(len(server.waits)), nil
	}, true)
	revoked := client.Token(func() (string, error) { return "same", nil }, true)
	custom := struct{ credentials.PerRPCCredentials }{rotated}

	for _, test := range []struct {
		name       string
		token      credentials.PerRPCCredentials
		retryFor   time.Duration
		rejections int
		want       error
	}{
		{name: "rotated", token: rotated, rejections: 3},
		{name: "revoked", token: revoked, rejections: 1, want: client.ErrDenied},
		{name: "no token", rejections: 1, want: client.ErrDenied},
		{name: "never valid", token: rotated, rejections: 100, want: client.ErrDenied},
		{name: "retries disabled", token: rotated, retryFor: -1, rejections: 1, want: client.ErrDenied},
		{name: "custom and rotated", token: custom, rejections: 1},
		{name: "custom and revoked", token: custom, rejections: 2, want: client.ErrDenied},
	} {
		t.Run(test.name, func(t *testing.T) {
			server.mu.Lock()
			server.waits = slices.Repeat([]error{refusal(codes.Unauthenticated, "unauthenticated")}, test.rejections)
			server.mu.Unlock()

			c := newClient(t, client.Config{Addrs: []string{server.addr}, CallCredentials: test.token, RetryFor: test.retryFor})
			if _, err := c.Wait(t.Context(), "t"); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
		})
	}
}
