// Package randomyaml generates YAML with anchors, aliases and merges, for tests that compare two readers.
//
// This package is not for applications; see docs/reference/go-packages.md.
package randomyaml
