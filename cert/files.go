package cert

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/rowlock/rowlock/input"
)

// Config names a program's certificate files, all of which are optional. A client without Cert and
// Key presents no certificate, and a client without CA trusts the system's CAs.
type Config struct {
	Cert, Key string // PEM files with the program's certificate chain and its private key
	CA        string // PEM file with the CAs that sign peers' certificates; it has several during a CA rotation
}

// Files holds the most recently loaded contents of a Config's files. It is safe for concurrent use.
type Files struct {
	cfg    Config
	member bool // the certificate must be valid for a cluster member

	clientsMu sync.Mutex                          // guards clients
	clients   map[*clientConn][]*x509.Certificate // open client connections, with the chain that each presented

	mu      sync.RWMutex // guards the fields below
	content [3][]byte
	state   state
	changed chan struct{} // closed when the state changes
}

// state is the parsed contents of the files.
type state struct {
	own    *tls.Certificate
	roots  *x509.CertPool
	expiry time.Time // see Files.Ends
}

// Open loads the files in cfg.
func Open(cfg Config) (*Files, error) { return open(cfg, false) }

// OpenMember reads the files of a cluster member. Both it and every later Reload reject a
// certificate that other members would reject.
func OpenMember(cfg Config) (*Files, error) { return open(cfg, true) }

func open(cfg Config, member bool) (*Files, error) {
	if (cfg.Cert == "") != (cfg.Key == "") {
		return nil, errors.New("a certificate and its key must be set together")
	}
	f := &Files{cfg: cfg, member: member, clients: map[*clientConn][]*x509.Certificate{}, changed: make(chan struct{})}
	if _, err := f.Reload(); err != nil {
		return nil, err
	}
	return f, nil
}

// Reload reads the files again and reports whether their contents changed. If the files are invalid
// or inconsistent, for example because a new certificate was written before its key, it returns an
// error and keeps the previous contents.
func (f *Files) Reload() (bool, error) {
	var content [3][]byte
	for i, name := range []string{f.cfg.Cert, f.cfg.Key, f.cfg.CA} {
		if name == "" {
			continue
		}
		text, err := input.ReadFile(name)
		if err != nil {
			return false, err
		}
		if content[i], err = input.Text(text); err != nil { // A byte order mark would hide the first PEM block.
			return false, fmt.Errorf("%s: %w", name, err)
		}
	}
	f.mu.RLock()
	same := f.state != (state{}) && bytes.Equal(content[0], f.content[0]) && bytes.Equal(content[1], f.content[1]) && bytes.Equal(content[2], f.content[2])
	f.mu.RUnlock()
	if same {
		return false, nil
	}
	next, err := f.parse(content)
	if err != nil {
		return false, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.content = content
	f.state = next
	close(f.changed)
	f.changed = make(chan struct{})
	return true, nil
}

func (f *Files) parse(content [3][]byte) (state, error) {
	var s state
	end := func(c *x509.Certificate) {
		if s.expiry.IsZero() || c.NotAfter.Before(s.expiry) {
			s.expiry = c.NotAfter
		}
	}
	if f.cfg.Cert != "" {
		pair, err := tls.X509KeyPair(content[0], content[1])
		if err != nil {
			return s, fmt.Errorf("%s and %s: %w", f.cfg.Cert, f.cfg.Key, err)
		}
		s.own = &pair
		end(pair.Leaf)
	}
	if f.cfg.CA != "" {
		certs, err := ParseCerts(content[2])
		if err != nil {
			return s, fmt.Errorf("%s: %w", f.cfg.CA, err)
		}
		s.roots = x509.NewCertPool()
		for _, c := range certs {
			s.roots.AddCert(c)
		}
		// Use the CA that expires last, because an old CA may expire during a rotation.
		last := certs[0]
		for _, c := range certs {
			if c.NotAfter.After(last.NotAfter) {
				last = c
			}
		}
		end(last)
	}
	if f.member {
		return s, f.checkMember(content[0], s.roots)
	}
	return s, nil
}

// checkMember verifies that a PEM chain identifies a member, both as a server and as a client.
func (f *Files) checkMember(text []byte, roots *x509.CertPool) error {
	chain, err := ParseCerts(text)
	if err != nil {
		return fmt.Errorf("%s: %w", f.cfg.Cert, err)
	}
	if err := Members(chain[0]); err != nil {
		return fmt.Errorf("%s: %w; create one with 'rowlock cert issue --member'", f.cfg.Cert, err)
	}
	for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		if err := verify(chain, roots, usage); err != nil {
			return fmt.Errorf("%s is not a valid member certificate for the CAs in %s: %w", f.cfg.Cert, f.cfg.CA, err)
		}
	}
	return nil
}

// Watch reloads the files at the given interval and on each signal from asked, until ctx is
// cancelled. If a reload fails, it logs the error and keeps the previous contents. After each
// reload, it closes the client connections whose certificates are no longer trusted.
func (f *Files) Watch(ctx context.Context, every time.Duration, asked <-chan os.Signal, log *slog.Logger) {
	ticker := time.NewTicker(every)
	defer ticker.Stop()
	failed := ""
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-asked:
		}
		changed, err := f.Reload()
		switch {
		case err != nil && err.Error() != failed:
			failed = err.Error()
			log.Error("cannot reload certificates; keeping the previous ones", "error", err)
		case err == nil && changed:
			log.Info("certificates reloaded", "ends", f.Ends())
			fallthrough
		case err == nil:
			failed = ""
		}
		f.closeUntrusted(log)
	}
}

func (f *Files) current() state {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state
}

// Changed returns a channel that is closed the next time that Reload loads new contents.
func (f *Files) Changed() <-chan struct{} {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.changed
}

// Ends returns the expiry of the program's certificate or of the longest-lived CA, whichever is
// earlier. It returns the zero time if neither is configured.
func (f *Files) Ends() time.Time { return f.current().expiry }
