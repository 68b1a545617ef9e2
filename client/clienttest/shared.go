package clienttest

import (
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/rowlock/rowlock/client"
)

// BinaryVariable is the environment variable that names a server binary to use instead of building
// one.
const BinaryVariable = "ROWLOCK_BINARY"

// Shared is a server that the tests of a package share. It is built and started on first use:
//
//	var server clienttest.Shared
//	func TestMain(m *testing.M) { os.Exit(server.Main(m)) }
type Shared struct {
	mu     sync.Mutex // guards what follows
	dir    string
	server *Server
	err    error
}

// Addr returns the server's API address.
func (s *Shared) Addr() (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server == nil && s.err == nil {
		s.err = s.start()
	}
	if s.err != nil {
		return "", s.err
	}
	return s.server.Addr, nil
}

// HTTPAddr returns the address of the server's JSON API.
func (s *Shared) HTTPAddr() (string, error) {
	if _, err := s.Addr(); err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.server.HTTPAddr, nil
}

func (s *Shared) start() (err error) {
	if s.dir, err = os.MkdirTemp("", "rowlock-test-*"); err != nil {
		return fmt.Errorf("clienttest: %w", err)
	}
	binary := os.Getenv(BinaryVariable)
	if binary == "" {
		if binary, err = buildCached(s.dir); err != nil {
			return err
		}
	}
	_ = os.Remove(s.dir) // it is empty unless it holds the binary, and a panic would leave it behind
	s.server, err = Start(binary)
	return err
}

// Connect returns a client for the server. It overrides config.Addrs.
func (s *Shared) Connect(config client.Config) (*client.Client, error) {
	addr, err := s.Addr()
	if err != nil {
		return nil, err
	}
	config.Addrs = []string{addr}
	return client.New(config)
}

// Main runs the package's tests, stops the server if it was started, and returns the exit code.
func (s *Shared) Main(m interface{ Run() int }) int {
	code := m.Run()
	if err := s.Stop(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return max(code, 1)
	}
	return code
}

// Stop stops the server if it was started.
func (s *Shared) Stop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	if s.server != nil {
		err = s.server.Stop()
		s.server = nil
	}
	if s.dir != "" {
		err = errors.Join(err, os.RemoveAll(s.dir))
	}
	return err
}
