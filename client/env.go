package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"google.golang.org/grpc/credentials"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/base/unixsocket"
)

// FromEnv returns a Client configured from the environment; see ConfigFromEnv.
func FromEnv() (*Client, error) {
	config, err := ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	return New(config)
}

// ConfigFromEnv returns a configuration from the environment variables that the command line also
// uses. All are optional.
//
//   - ROWLOCK_ADDR: comma-separated addresses
//   - ROWLOCK_TLS_CA, ROWLOCK_TLS_CERT, ROWLOCK_TLS_KEY: PEM files, reloaded for each connection
//   - ROWLOCK_TOKEN_FILE, reloaded for each request, or ROWLOCK_TOKEN with the token itself
//   - ROWLOCK_CREDENTIALS_DIR: a directory with ca.crt, tls.crt, tls.key and token, used as
//     defaults for the variables above
//   - ROWLOCK_PAYLOAD_KEYS: a key file for package keyring
func ConfigFromEnv() (Config, error) {
	var config Config
	addrs, err := input.List(os.Getenv("ROWLOCK_ADDR"))
	if err != nil {
		return config, fmt.Errorf("client: ROWLOCK_ADDR: %w", err)
	}
	config.Addrs = addrs
	files := cert.Config{CA: setting("ROWLOCK_TLS_CA"), Cert: setting("ROWLOCK_TLS_CERT"), Key: setting("ROWLOCK_TLS_KEY")}
	tokenFile := setting("ROWLOCK_TOKEN_FILE")
	token := setting("ROWLOCK_TOKEN")
	if dir := setting("ROWLOCK_CREDENTIALS_DIR"); dir != "" {
		files.CA = cmp.Or(files.CA, existing(dir, "ca.crt"))
		if files.Cert == "" && files.Key == "" {
			files.Cert = existing(dir, "tls.crt")
			files.Key = existing(dir, "tls.key")
		}
		if token == "" {
			tokenFile = cmp.Or(tokenFile, existing(dir, "token"))
		}
	}
	if files != (cert.Config{}) {
		opened, err := cert.Open(files)
		if err != nil {
			return config, fmt.Errorf("client: the files of ROWLOCK_TLS_CA, ROWLOCK_TLS_CERT and ROWLOCK_TLS_KEY: %w", err)
		}
		config.TransportCredentials = rotating{opened.Credentials(), opened}
	}
	if tokenFile != "" || token != "" {
		if config.TransportCredentials == nil && !unixsocket.AllLocal(addrs) {
			return config, errors.New("client: a token cannot be sent without TLS: specify the servers' CA with ROWLOCK_TLS_CA")
		}
		read := func() (string, error) { return token, nil }
		if tokenFile != "" {
			read = func() (string, error) { return input.ReadToken(tokenFile) }
		}
		if _, err := read(); err != nil {
			return config, fmt.Errorf("client: ROWLOCK_TOKEN_FILE: %w", err)
		}
		config.CallCredentials = Token(read, config.TransportCredentials == nil)
	}
	if path := setting("ROWLOCK_PAYLOAD_KEYS"); path != "" {
		keys, err := keyring.Open(path)
		if err != nil {
			return config, fmt.Errorf("client: ROWLOCK_PAYLOAD_KEYS: %w", err)
		}
		config.Codec = keys
	}
	return config, nil
}

func setting(name string) string { return input.Trim(os.Getenv(name)) }

// existing returns the path of a file in dir, or "" if the file does not exist.
func existing(dir, name string) string {
	path := filepath.Join(dir, name)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return path // other errors are reported when the file is read
}

// rotating wraps credentials to reload their files before each handshake.
type rotating struct {
	credentials.TransportCredentials
	files *cert.Files
}

// ClientHandshake reloads the files. If they are inconsistent, as during a rotation, it uses their
// previous contents.
func (c rotating) ClientHandshake(ctx context.Context, authority string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	_, _ = c.files.Reload()
	return c.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

// Clone copies the credentials.
func (c rotating) Clone() credentials.TransportCredentials {
	return rotating{c.TransportCredentials.Clone(), c.files}
}
