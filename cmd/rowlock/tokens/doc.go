// Package tokens implements 'rowlock token', which manages access tokens and their grants.
//
// This package is not for applications; see docs/reference/go-packages.md.
package tokens
