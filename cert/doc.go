// Package cert manages the X.509 certificates and CAs with which servers and clients authenticate
// each other.
//
//   - Files holds a program's certificate and trusted CAs. It reloads them when they change, so
//     both can be rotated without a restart, and two CAs can overlap.
//   - Authority signs certificates for clusters that have no PKI.
//   - Identity is the holder of a certificate: a cluster member or a named client. It is stored in
//     a URI and compared exactly, because names parsed from a subject are a known source of
//     bypasses.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// The package does not authorize requests.
package cert
