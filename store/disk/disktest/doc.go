// Package disktest mounts file systems for tests: small ones that can be filled, and ones that
// freeze or simulate power loss. It skips the test if it cannot mount, for example without root or
// on a system other than Linux.
//
// This package is not for applications; see docs/reference/go-packages.md.
package disktest
