package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/unixsocket"
)

// tlsFlags name the TLS files of a client. Setting any of them enables TLS.
type tlsFlags struct {
	ca, cert, key string
}

func (f *tlsFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.ca, "tls-ca", "", "PEM file with the CA that signed the server certificates")
	flags.StringVar(&f.cert, "tls-cert", "", "PEM file with the client certificate")
	flags.StringVar(&f.key, "tls-key", "", "PEM file with the client certificate's private key")
	Settings(flags, "tls-ca", "tls-cert", "tls-key")
}

// used reports whether connections are encrypted.
func (f *tlsFlags) used() bool { return f.ca != "" || f.cert != "" || f.key != "" }

// open reads the files. It returns nil if TLS is not enabled.
func (f *tlsFlags) open() (*cert.Files, error) {
	if !f.used() {
		return nil, nil
	}
	if (f.cert == "") != (f.key == "") {
		return nil, Usagef("--tls-cert and --tls-key must be used together")
	}
	files, err := cert.Open(cert.Config{Cert: f.cert, Key: f.key, CA: f.ca})
	if err != nil {
		return nil, Usagef("TLS: %s", err)
	}
	return files, nil
}

// credentials adds TLS and the token to a client's configuration.
func (f *ClientFlags) credentials(config *client.Config) error {
	if err := f.findCredentials(); err != nil {
		return err
	}
	f.inheritCredentials()
	files, err := f.tls.open()
	if err != nil {
		return err
	}
	if files != nil {
		config.TransportCredentials = files.Credentials()
	}
	token := f.token()
	if token == nil {
		return nil
	}
	if _, err := token(); err != nil {
		return Usagef("--token-file: %s", err)
	}
	plaintext := files == nil
	if plaintext && !unixsocket.AllLocal(f.addrs) {
		return Usagef("a token cannot be sent without TLS: specify the servers' CA with --tls-ca")
	}
	config.CallCredentials = client.Token(token, plaintext)
	return nil
}

// Credentials adds the credentials in dir, a --credentials-dir, to config. config.Addrs must
// already be set.
func (p *Program) Credentials(config *client.Config, dir string) error {
	f := &ClientFlags{p: p, addrs: config.Addrs, credentialsDir: CredentialsDir{Path: dir}}
	return f.credentials(config)
}

// findCredentials fills unset credential settings from the files in --credentials-dir.
func (f *ClientFlags) findCredentials() error {
	if mounted, err := f.credentialsDir.Mounted(); !mounted {
		return err
	}
	files := map[string]*string{CredentialCA: &f.tls.ca}
	if f.tls.cert == "" && f.tls.key == "" {
		files[CredentialCert] = &f.tls.cert
		files[CredentialKey] = &f.tls.key
	}
	if f.token() == nil {
		files[CredentialToken] = &f.tokenFile
	}
	f.credentialsDir.Fill(files)
	return nil
}

// token returns a function that provides the API token, or nil if there is no token. The function
// rereads the token file on each call, so that a rotated token takes effect immediately.
func (f *ClientFlags) token() func() (string, error) {
	if f.tokenFile != "" {
		return func() (string, error) { return input.ReadToken(f.tokenFile) }
	}
	if token := input.Trim(f.p.Getenv("ROWLOCK_TOKEN")); token != "" {
		return func() (string, error) { return token, nil }
	}
	return nil
}

// diagnose probes the server after a transport error. It returns a message if the server requires
// TLS or a client certificate that the flags do not provide, and "" otherwise.
func (f *tlsFlags) diagnose(ctx context.Context, addr string) string {
	if unixsocket.Is(addr) {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	// Skipping verification is safe because the probe sends no application data.
	dialer := tls.Dialer{Config: &tls.Config{MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, NextProtos: []string{"h2"}}}
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err != nil {
		return ""
	}
	defer conn.Close()
	if f.ca == "" && f.cert == "" {
		return fmt.Sprintf("the server at %s requires TLS: specify its CA with --tls-ca", addr)
	}
	if f.cert == "" {
		_ = conn.SetReadDeadline(time.Now().Add(time.Second))
		_, err := conn.Read(make([]byte, 1))
		if _, alert := errors.AsType[tls.AlertError](err); alert || strings.Contains(fmt.Sprint(err), "certificate required") {
			return fmt.Sprintf("the server at %s requires a client certificate: pass --tls-cert and --tls-key", addr)
		}
	}
	return ""
}
