// Package changes says what an action changed, for the audit log.
//
// A resource or a request is flattened to its [Settings], and [Between] compares two of those. The
// audit log cannot be erased, and operators can read it, so one rule decides what it shows: numbers,
// times, booleans and enums appear with their values, and text appears only if its field is listed
// in shownText. Everything else is only said to have changed. A new field is thus reported without
// any work, and cannot leak a secret.
package changes
