package task

import "slices"

// RecordStarts replaces the tokens of the leases whose tasks a session is known to have started. When the session expires, they count
// worker deaths like those in Expiry.Started. The leader records them for local sessions, because its memory does not outlive their
// workers. The code is UnknownSession if the session has ended.
type RecordStarts struct {
	Session uint64
	Tokens  []uint64
}

func (c *RecordStarts) encode(b []byte) []byte {
	return appendTokens(appendUint(b, c.Session), c.Tokens)
}
func (c *RecordStarts) decode(r *reader) { c.Session, c.Tokens = r.uint(), r.tokens() }

func appendTokens(b []byte, tokens []uint64) []byte {
	b = appendUint(b, uint64(len(tokens)))
	for _, t := range tokens {
		b = appendUint(b, t)
	}
	return b
}

func (r *reader) tokens() (tokens []uint64) {
	for range r.count() {
		tokens = append(tokens, r.uint())
	}
	return tokens
}

func (*RecordStarts) opcode() opcode              { return opRecordStarts }
func (*RecordStarts) level() uint32               { return LevelSessionTerms }
func (*RecordStarts) creates() creation           { return creation{} }
func (*RecordStarts) needs(*needWalk)             {}
func (*RecordStarts) isPredictable(*Machine) bool { return true }

func (c *RecordStarts) apply(m *Machine) Result {
	s, ok := m.sessions.get(c.Session)
	switch {
	case !ok:
		return Result{Code: UnknownSession}
	case !s.local || len(c.Tokens) > maxSessionLeases:
		return Result{Code: Invalid}
	}
	s.started = slices.Clone(c.Tokens)
	m.touchSession(s)
	return Result{}
}

// RecordedStarts returns the tokens of a session's last RecordStarts. The caller must not modify them.
func (m *Machine) RecordedStarts(session uint64) []uint64 {
	if s, ok := m.sessions.get(session); ok {
		return s.started
	}
	return nil
}
