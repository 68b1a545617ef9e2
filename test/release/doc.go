// Package release tests what a user obtains from this repository: that all components have the version in cmd/rowlock/VERSION, and that
// the documented installation commands work.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// A code block that installs Rowlock follows a comment such as <!-- install: python -->, which names the check that executes it (see
// executors). Any other installation command must be in a paragraph that says "not published yet".
package release
