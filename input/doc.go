// Package input parses human-written input: files saved by editors, spreadsheets and Windows tools,
// and values in flags, environment variables, configuration and requests. Each kind of value has
// one parser, so a duration or a time has the same syntax everywhere.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// Unambiguous input is accepted. Ambiguous input, such as a time without a zone, is rejected with a
// valid example. Errors describe the expected form and omit the input, because the caller knows its
// name and location.
package input
