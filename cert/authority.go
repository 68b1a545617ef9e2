package cert

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"time"
)

// backdate is how far in the past a new certificate's validity starts, to allow for clocks that are
// behind.
const backdate = 5 * time.Minute

// Authority is a certificate authority (CA).
type Authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// Pair is a PEM-encoded certificate and its private key.
type Pair struct{ Cert, Key []byte }

// NewAuthority creates a self-signed CA that expires valid after now. It also returns the CA's
// certificate and key.
func NewAuthority(name string, now time.Time, valid time.Duration) (*Authority, Pair, error) {
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             now.Add(-backdate),
		NotAfter:              now.Add(valid),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true, // The CA cannot sign intermediate CAs.
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	pair, err := sign(template, nil)
	if err != nil {
		return nil, Pair{}, err
	}
	a, err := ParseAuthority(pair)
	return a, pair, err
}

// ParseAuthority loads a CA from its certificate and PKCS #8 key.
func ParseAuthority(pair Pair) (*Authority, error) {
	certs, err := ParseCerts(pair.Cert)
	if err != nil {
		return nil, err
	}
	if !certs[0].IsCA {
		return nil, errors.New("the certificate is not a CA certificate")
	}
	block, _ := pem.Decode(pair.Key)
	if block == nil {
		return nil, errors.New("no PEM key found")
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("read the key: %w", err)
	}
	key, ok := parsed.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("a key of type %T can't sign", parsed)
	}
	if public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool }); !ok || !public.Equal(certs[0].PublicKey) {
		return nil, errors.New("the key does not match the certificate")
	}
	return &Authority{cert: certs[0], key: key}, nil
}

// Request describes a certificate to issue.
type Request struct {
	Identity Identity
	Hosts    []string // DNS names and IP addresses of a server
	Valid    time.Duration
}

// Issue creates a key and a signed certificate. The certificate expires no later than the CA.
func (a *Authority) Issue(r Request, now time.Time) (Pair, error) {
	uris, err := r.Identity.uris()
	if err != nil {
		return Pair{}, err
	}
	end := now.Add(r.Valid)
	if end.After(a.cert.NotAfter) {
		end = a.cert.NotAfter
	}
	if !end.After(now) {
		return Pair{}, fmt.Errorf("the CA certificate expired at %s", a.cert.NotAfter.UTC().Format(time.RFC3339))
	}
	name := r.Identity.Client
	if r.Identity.Member {
		name = "member"
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             now.Add(-backdate),
		NotAfter:              end,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
		URIs:                  uris,
	}
	if r.Identity.Member { // A client certificate must not be usable by a server.
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, host := range r.Hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return sign(template, a)
}

// sign generates a key and a certificate for it. If by is nil, the certificate is self-signed.
func sign(template *x509.Certificate, by *Authority) (Pair, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return Pair{}, err
	}
	if template.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127)); err != nil {
		return Pair{}, err
	}
	if by == nil {
		by = &Authority{cert: template, key: key}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, by.cert, key.Public(), by.key)
	if err != nil {
		return Pair{}, fmt.Errorf("sign the certificate: %w", err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return Pair{}, err
	}
	return Pair{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
	}, nil
}

// ParseCerts returns the certificates in a PEM file. It returns an error if there are none.
func ParseCerts(text []byte) ([]*x509.Certificate, error) {
	var certs []*x509.Certificate
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d: %w", len(certs)+1, err)
		}
		certs = append(certs, c)
	}
	if len(certs) == 0 {
		return nil, errors.New("no PEM certificate found")
	}
	return certs, nil
}
