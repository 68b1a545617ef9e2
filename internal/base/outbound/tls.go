package outbound

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"

	"github.com/rowlock/rowlock/input"
)

// pemFiles is the content of a Config's CA, certificate and key files.
type pemFiles struct{ ca, cert, key string }

func (c *Config) readPEM() (pem pemFiles, err error) {
	if pem.ca, err = readFile("CA", c.CA); err != nil {
		return pem, err
	}
	if pem.cert, err = readFile("certificate", c.Cert); err != nil {
		return pem, err
	}
	pem.key, err = readFile("key", c.Key)
	return pem, err
}

// readFile returns the content of an optional file.
func readFile(what, path string) (string, error) {
	if path == "" {
		return "", nil
	}
	content, err := input.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read the %s file: %w", what, err)
	}
	return string(content), nil
}

func (c *Config) tlsConfig(pem pemFiles) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if c.CA != "" {
		config.RootCAs = x509.NewCertPool()
		if c.SystemCAs {
			if system, err := x509.SystemCertPool(); err == nil {
				config.RootCAs = system
			}
		}
		if !config.RootCAs.AppendCertsFromPEM([]byte(pem.ca)) {
			return nil, fmt.Errorf("%s has no PEM certificate", c.CA)
		}
	}
	if c.Cert != "" {
		pair, err := tls.X509KeyPair([]byte(pem.cert), []byte(pem.key))
		if err != nil {
			return nil, fmt.Errorf("the client certificate %s and its key %s: %w", c.Cert, c.Key, err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}
