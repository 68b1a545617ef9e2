// Package permit confines a request to the queues that its caller was granted.
//
// It never parses a request. It authorizes the values that handlers work with:
//
//   - Writes. Package node passes every command to [Permit.Commands] before proposing it. Unknown
//     command types are denied.
//   - Reads. A handler passes the parsed ID and the view that it reads from to [Permit.Task],
//     [Permit.Schedule] and so on, or restricts a listing with [Permit.Scope].
//   - Responses. The guard passes each response to [Permit.Release], which fails unless something
//     was authorized and nothing was denied, and removes task contents that the caller may not
//     read.
//
// See docs/adr/0017-authorize-commands-and-resources.md.
package permit
