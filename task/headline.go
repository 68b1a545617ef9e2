package task

// Headline is what the record of a finished task begins with. Its kind is valid as long as the record.
type Headline struct {
	ID       ID
	State    State
	Priority uint8
	Kind     string
}

// EncodedTask is a finished task as it is stored, for a search to sift. The payload's checksum is not verified.
type EncodedTask struct {
	Headline
	Record, Payload []byte
}

// ReadHeadline reads the beginning of a record of the history: most of those that a search passes are of no interest to it.
func ReadHeadline(b []byte) (h Headline, err error) {
	r := reader{b: b}
	if r.byte() != recordVersion {
		return h, errCorrupt
	}
	h.State = State(r.byteMax(byte(stateCount - 1)))
	r.byte() // its reason
	h.Priority = r.byte()
	r.byte() // worker deaths
	r.byte() // and how many it may have
	h.ID = ID(r.uint())
	r.uint() // its queue's number
	r.uint() // and its place there
	r.string()
	h.Kind = r.string()
	if r.bad || !h.State.Finished() {
		return h, errCorrupt
	}
	return h, nil
}
