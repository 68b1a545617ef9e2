// Package fields decodes human-written JSON, from HTTP request bodies and task files, into API
// messages.
//
// This package is not for applications; see docs/reference/go-packages.md.
//
// It accepts protobuf JSON and also numbers and booleans in strings, 7.0 for 7, enum names in any
// case, times as in input.Time and, in fields of seconds, durations as in input.Duration. A JSON
// payload keeps its exact bytes, which preserves integers beyond 2^53. Duplicate and unknown fields
// are rejected, and each error names its field.
package fields
