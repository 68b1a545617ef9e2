// Package manpage implements 'rowlock man', which generates a manual page for each command from its
// help text.
//
// This package is not for applications; see docs/reference/go-packages.md.
package manpage
