// Package steprules checks the rules for durable steps (docs/adr/0024) in every runtime and test double. It runs the scenarios in
// sdk/conformance/steps and generated handlers, and checks the ledger that each run leaves. The tests that need Python and Node.js have
// the build tag sdks: run them with `make step-rules-test`.
//
// This package is not for applications; see docs/reference/go-packages.md.
package steprules
