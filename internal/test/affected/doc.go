// Affected selects the checks of .ci/run that a change can affect, for `make check`. It runs in the root of the repository:
//
//	go run ./internal/test/affected [-base COMMIT]
//
// It explains the selection on standard error. On standard output, it prints the arguments of make for each check, separated by tabs.
//
// A change affects the tests of a Go package if it touches
//   - the package, a package that it or its tests import, or a file that one of them embeds;
//   - any other file in the package's directory, or below it and outside other packages;
//   - a file or directory that its tests name by a relative path, such as "../docs/limits.md";
//   - a program that its tests build, which they name as in "./examples/go/embedded".
//
// The table in checks.go lists the inputs of all other checks. A file that none of these rules knows selects every check.
package main
