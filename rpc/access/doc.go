// Package access authenticates and authorizes requests.
//
//   - A Token is a secret that a client sends with each request. The replicated state has one
//     Record per name, with the hashes and expiry of its tokens, and its grants. Bootstrap tokens
//     come from a server's own file and provide initial access.
//   - A Grant is a Role on the queues that match some patterns. Grants are additive and there are
//     no deny rules, so their order does not matter.
//   - rules.go lists the Action that each method requires. A method that is not listed is denied.
//   - The Guard wraps every handler on the member that responds. It checks the caller's role and,
//     if the caller is restricted to some queues, gives the handler a permit (package permit) that
//     authorizes commands, reads and responses. Nothing is authorized when the log is applied.
//
// This package is not for applications; see docs/reference/go-packages.md.
package access
