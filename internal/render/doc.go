// Package render formats API responses as tables, JSON and YAML.
//
// JSON output uses the API's snake_case field names, lowercase states, RFC 3339 times, and
// durations with the unit in the field name. A payload or result that is valid JSON is embedded as
// a value. Any other is encoded as base64, in a field with the suffix "_base64".
//
// Package view copies each field of an output form from the API field of the same name; see view.go.
package render
