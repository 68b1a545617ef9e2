package server

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"reflect"
	"runtime"
	"testing"
	"weak"

	"github.com/rowlock/rowlock/store"
	"github.com/rowlock/rowlock/task"
)

// A large state does not fit in memory twice, so a repair must free the old one before it loads the new one.
func TestRepairFreesTheOldState(t *testing.T) {
	onSite(t, 3, func(t *testing.T, s *site) {
		_, followers := s.roles()
		m := followers[0]
		m.stop()
		config := m.server.config

		var old weak.Pointer[task.Machine]
		opened := make(chan struct{}, 2)
		config.OnOpen = func(server *Server) {
			server.node.Inspect(func(state task.View) {
				machine := reflect.ValueOf(state).Field(0) // a View does not expose it
				old = weak.Make((*task.Machine)(machine.UnsafePointer()))
			})
			opened <- struct{}{}
		}
		kept := 0
		config.Logger = onMessage(config.Logger, "state loaded", func() {
			runtime.GC()
			if old.Value() != nil {
				kept++
			}
		})

		ctx, stop := context.WithCancel(t.Context())
		exited := make(chan error)
		go func() { exited <- Serve(ctx, config) }()
		<-opened
		os.Remove(store.Dir(m.dir).State())
		<-opened
		stop()
		if err := <-exited; err != nil || kept > 0 {
			t.Errorf("got %v, and the old state was in memory %d times when a state was loaded", err, kept)
		}
	})
}

// onMessage returns a logger that calls do for each record with the given message.
func onMessage(logger *slog.Logger, message string, do func()) *slog.Logger {
	return slog.New(messageHandler{logger.Handler(), message, do})
}

type messageHandler struct {
	slog.Handler
	message string
	do      func()
}

func (h messageHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == h.message {
		h.do()
	}
	return h.Handler.Handle(ctx, r)
}

// Loading a large state takes longer than a liveness probe waits.
func TestMemberIsLiveWhileItLoadsARepairedState(t *testing.T) {
	onSite(t, 3, func(t *testing.T, s *site) {
		_, followers := s.roles()
		m := followers[0]
		m.stop()
		config := m.server.config

		opened := make(chan struct{}, 2)
		config.OnOpen = func(*Server) { opened <- struct{}{} }
		var probe error // the last load's
		config.Logger = onMessage(config.Logger, "state loaded", func() { probe = getHealthz(t, config) })

		ctx, stop := context.WithCancel(t.Context())
		exited := make(chan error)
		go func() { exited <- Serve(ctx, config) }()
		<-opened
		os.Remove(store.Dir(m.dir).State())
		<-opened
		stop()
		if err := errors.Join(probe, <-exited); err != nil {
			t.Error(err)
		}
	})
}

func getHealthz(t *testing.T, c Config) error {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return c.Network.Dial(ctx, address) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.API.HTTPAddr+"/healthz", nil)
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return nil
}
