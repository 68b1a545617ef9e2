package task

// Headline holds the leading fields of a finished task's record. Kind aliases the record.
type Headline struct {
	ID       ID
	State    State
	Priority uint8
	Kind     string
}

// EncodedTask is a finished task in its stored form, for filtering by a search. The payload's checksum is not verified.
type EncodedTask struct {
	Headline
	Record, Payload []byte
}

// ReadHeadline decodes only the start of a history record, which is enough for a search to reject most records.
func ReadHeadline(b []byte) (h Headline, err error) {
	r := reader{b: b}
	if r.byte() != recordVersion {
		return h, errCorrupt
	}
	h.State = State(r.byteMax(byte(stateCount - 1)))
	r.byte() // reason
	h.Priority = r.byte()
	r.byte() // worker deaths
	r.byte() // maximum worker deaths
	h.ID = ID(r.uint())
	r.uint() // queue number
	r.uint() // history sequence
	r.string()
	h.Kind = r.string()
	if r.bad || !h.State.Finished() {
		return h, errCorrupt
	}
	return h, nil
}
