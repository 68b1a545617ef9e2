package task

import (
	"strconv"
	"strings"
)

// HasResponse reports whether the request would be replayed instead of applied.
func (v View) HasResponse(request *Request) bool { return v.m.hasResponse(request) }

// RecordedItems returns the items of the response that the request would replay, if there is one.
func (v View) RecordedItems(request *Request) []Item { return v.m.recordedItems(request) }

// SharedResponse returns the items of the response that is recorded for a request ID without an
// owner, if there is one.
func (v View) SharedResponse(id string) []Item { return v.m.recordedItems(&Request{ID: id}) }

// MayHaveForgotten reports whether the machine may have applied a request at or after since, and
// then dropped its response. It returns false if the response is still recorded.
func (v View) MayHaveForgotten(id string, since Time) bool {
	log := &v.m.requests
	if _, recorded := log.byID[id]; recorded {
		return false
	}
	if log.evictedUntil != 0 && since <= log.evictedUntil {
		return true
	}

	// The response may have expired, or have been dropped because the log was full. In the second
	// case it is no newer than the oldest retained response. The log stops being full when a retained
	// response expires, but by then the dropped ones would have expired too, so the comparison with
	// requestTTL covers them.
	if since < v.m.now-requestTTL {
		return true
	}
	isFull := log.entries.Len() == log.limit
	return isFull && since <= log.entries.At(0).at
}

// RequestBegun reports whether a command is a retry: the machine remembers having applied the
// command, or another part of the same enqueue request. The leader uses this to exempt retries from
// its limits, because a refusal would wrongly tell the client that nothing was applied.
func (v View) RequestBegun(cmd Command) bool {
	// An AuditGroup counts as begun, so that only the other commands that are proposed with it
	// determine whether the request is new.
	if _, ok := cmd.(*AuditGroup); ok {
		return true
	}

	enqueue, _ := Inner(cmd).(*Enqueue)
	if enqueue != nil && enqueue.Producer != 0 {
		producer := v.m.producers[enqueue.Producer]
		if producer == nil {
			return false
		}

		// A sequence below the floor is an old one, whose response has been dropped.
		return enqueue.Sequence < producer.floor || len(producer.responses[enqueue.Sequence]) > 0
	}

	if audited, ok := cmd.(*Audited); ok {
		cmd = audited.Command
	}
	request, ok := cmd.(*Request)
	if !ok {
		return false
	}

	firstPart := *request
	if enqueue != nil && enqueue.Part > 0 {
		// A later part's ID is the first part's ID, followed by "#" and the part's number.
		suffix := "#" + strconv.FormatUint(uint64(enqueue.Part), 10)
		firstPart.ID = strings.TrimSuffix(request.ID, suffix)
	}
	return v.m.hasResponse(request) || v.m.hasResponse(&firstPart)
}
