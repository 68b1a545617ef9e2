package httpapi

import pb "github.com/rowlock/rowlock/rpc/rowlockv1"

// marshalEnqueue encodes the most frequent response without reflection. TestEnqueueJSON keeps it equal to protojson's encoding.
func (m *marshaler) marshalEnqueue(r *pb.EnqueueResponse) ([]byte, error) {
	e := jsonWriter{marshaler: m, b: make([]byte, 0, 32+48*len(r.GetResults()))}
	e.raw(`{"results":[`)
	for i, result := range r.GetResults() {
		e.separate(i)
		e.string(`{"task_id":`, result.GetTaskId())
		e.bool(`,"existing":`, result.GetExisting())
		if result.GetError() != nil {
			e.message(`,"error":`, result.GetError())
		}
		e.raw("}")
	}
	e.raw("]")
	if r.Replayed != nil {
		e.bool(`,"replayed":`, r.GetReplayed())
	}
	e.raw("}")
	return e.b, e.err
}
