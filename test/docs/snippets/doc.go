// Package snippets copies the manual's Go, Python and TypeScript examples from files that tests run. A marker above a block names its file,
// relative to the root of the repository, and optionally a region of that file:
//
//	<!-- from: examples/manual/handlers/retries_test.go#fixed -->
//
// A region is the lines between the comments "#region fixed" and "#endregion". In Python, these are "# region fixed" and "# endregion".
// Regions can nest, and parts with the same name are joined. The block starts with those imports of the file that the region uses.
//
// If a test instead extracts a block from the page and runs it, the marker names that test:
//
//	<!-- run by: sdk/python/tests/test_guides.py -->
//
// Only Go, Python and TypeScript blocks need a marker. TestPages fails if such a block has no marker or differs from its source.
// 'make generate' updates the blocks.
//
// This package is not for applications; see docs/reference/go-packages.md.
package snippets
