package fault

import (
	"slices"
	"strings"
)

// wrongPortMessages are parts of the errors that gRPC returns for a server that is not the API: a
// server without HTTP/2, with or without TLS, or Rowlock's HTTP port.
var wrongPortMessages = []string{
	"error reading server preface",
	"missing selected ALPN property",
	"tls: no application protocol",
	"404 (Not Found); transport: received unexpected content-type",
}

// WrongPort reports whether a gRPC error message suggests that the address does not serve the API.
// An unresponsive server can cause the same errors.
func WrongPort(message string) bool {
	return slices.ContainsFunc(wrongPortMessages, func(s string) bool { return strings.Contains(message, s) })
}
