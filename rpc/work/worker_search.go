package work

import (
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/rowlock/rowlock/rpc/internal/permit"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

// This file finds workers: by the words of a search, and among the lost sessions, which
// task/session_lost.go keeps.

// maxSearch limits the bytes of a search, because every word is compared with every session.
const maxSearch = 256

// matchesSearch reports whether a session matches every word of a search.
func matchesSearch(session *task.Session, search string) bool {
	if search == "" {
		return true
	}

	texts := slices.Concat([]string{session.Worker, session.Pool}, session.Kinds)
	for _, served := range session.Queues {
		texts = append(texts, served.Queue)
	}
	for _, label := range session.Labels {
		texts = append(texts, label.Key+"="+label.Value)
	}
	text := strings.ToLower(strings.Join(texts, "\n"))

	for word := range strings.FieldsSeq(search) {
		// The pattern * covers every word, so its workers would match every search.
		covers := func(served task.QueueWeight) bool {
			return served.Queue != "*" && task.MatchQueue(served.Queue, word)
		}
		isID := word == strconv.FormatUint(session.ID, 10)
		if !isID && !strings.Contains(text, strings.ToLower(word)) && !slices.ContainsFunc(session.Queues, covers) {
			return false
		}
	}
	return true
}

// listLost returns the latest lost sessions that a request selects, and how many it selects in all.
func listLost(
	p *permit.Permit, all iter.Seq[task.LostSession], req *pb.ListWorkersRequest,
) (latest []*pb.Worker, total uint32) {
	prefix := req.GetLabelValuePrefix()
	hasPrefix := func(label task.Label) bool { return strings.HasPrefix(label.Value, prefix) }
	for lost := range all {
		labeled := prefix == "" || slices.ContainsFunc(lost.Labels, hasPrefix)
		if !labeled || !p.CoversSession(&lost.Session) || !matchesSearch(&lost.Session, req.GetSearch()) {
			continue
		}
		total++
		if total <= req.GetLostLimit() {
			latest = append(latest, viewLostWorker(&lost))
		}
	}
	return latest, total
}

// findLost returns the lost session with the given ID, or else the latest with that worker_id. It
// returns nil if the caller may see none.
func findLost(p *permit.Permit, all iter.Seq[task.LostSession], name string) (named *pb.Worker) {
	for lost := range all {
		switch {
		case !p.CoversSession(&lost.Session):
		case strconv.FormatUint(lost.ID, 10) == name:
			return viewLostWorker(&lost)
		case lost.Worker == name && named == nil:
			named = viewLostWorker(&lost)
		}
	}
	return named
}

// viewLostWorker converts a lost session to its API message.
func viewLostWorker(lost *task.LostSession) *pb.Worker {
	reason := "expired"
	if lost.Evicted {
		reason = "evicted"
	}
	return &pb.Worker{
		SessionId:   lost.ID,
		Info:        viewWorkerInfo(&lost.Session),
		Running:     lost.Running,
		OpenedAt:    message.Timestamp(lost.OpenedAt),
		HeartbeatAt: message.Timestamp(lost.SeenAt),
		LostAt:      message.Timestamp(lost.LostAt),
		LostReason:  &reason,
	}
}
