// Package cli contains the code that command groups share: the program value, connection flags,
// settings, output, exit codes, confirmation prompts, listings, IDs and task flags. Code that only
// one group needs belongs in that group. This package imports no command package.
//
// This package is not for applications; see docs/reference/go-packages.md.
package cli
