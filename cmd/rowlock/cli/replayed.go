package cli

import (
	"fmt"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// warnReplayed warns, once, that the servers replayed the response to an earlier request with the
// user's --request-id. A generated ID is replayed only to this command's own retries, which need no
// warning.
func (f *ClientFlags) warnReplayed(reply any) {
	if r, ok := reply.(*rowlockv1.EnqueueResponse); ok && len(r.GetResults()) == 0 { // only a digest was checked
		return
	}
	r, ok := reply.(interface{ GetReplayed() bool })
	if !ok || !r.GetReplayed() || f.requestID == "" || f.warnedReplayed {
		return
	}
	f.warnedReplayed = true
	fmt.Fprintf(f.p.Stderr, "Request ID %q was already used: the earlier response is replayed, and nothing is applied twice. "+
		"That is expected for a retry. If this is a different request, it needs a new --request-id.\n", f.requestID)
}
