// Report summarizes the output of `go test -json`. It prints each package's result, the full output of failures, and every skipped test. It
// fails if a test failed, if no test ran, or if a skipped test is not in the list of allowed skips.
//
//	go test -json ./... | go run ./internal/test/report -allowed .ci/allowed-skips
package main
