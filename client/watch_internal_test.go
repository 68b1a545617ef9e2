package client

import (
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
)

func TestIdleWatchOutlivesSeveralTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := watcher{client: &Client{config: Config{RetryFor: time.Second}, pool: &pool{}}}
		for i := range 3 {
			time.Sleep(time.Hour)
			if again, err := w.shouldResume(t.Context(), &Error{Code: codes.Unauthenticated}, true); !again {
				t.Fatalf("the watch ended with token %d: %v", i, err)
			}
		}
		if again, _ := w.shouldResume(t.Context(), &Error{Code: codes.Unauthenticated}, false); again {
			t.Error("the watch continues although its current token was rejected")
		}
	})
}
