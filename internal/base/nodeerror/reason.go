package nodeerror

// ReasonHeader has the machine-readable reason of an HTTP response in plain text, from a port that
// does not serve the API.
const ReasonHeader = "Rowlock-Error"

// The values of ReasonHeader.
const (
	// ReasonForming means that the server waits for its cluster. Its gRPC errors have this reason too.
	ReasonForming = "forming"
	// ReasonRaftPort means that the request was sent to a member's Raft port.
	ReasonRaftPort = "raft_port"
)
