// Package certs implements 'rowlock cert', which creates certificates for clusters that have no
// PKI. Package cert signs, loads and reloads them.
//
// This package is not for applications; see docs/reference/go-packages.md.
package certs
