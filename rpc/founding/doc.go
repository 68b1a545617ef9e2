// Package founding lets a server without state discover its cluster or bootstrap one with other new
// servers (form.go), and then register as a member (announce.go).
//
// This package is not for applications; see docs/reference/go-packages.md.
package founding
