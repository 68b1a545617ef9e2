// Package archtest checks the structure of the source: the import rules between packages, the purity of the state machine, the separation
// of its rules, queries and subjects, the dependencies of the SDK, the platforms that the public packages compile for, the use of old
// feature levels, and a few problems that the compiler does not detect. Its tests run the checks on this module, and on modules in
// testdata that violate each of them.
//
// This package is not for applications; see docs/reference/go-packages.md.
package archtest
