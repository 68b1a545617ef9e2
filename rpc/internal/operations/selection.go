package operations

import (
	"slices"
	"strings"

	"github.com/rowlock/rowlock/raftfsm"
	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/internal/search"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
	"github.com/rowlock/rowlock/task/filter"
)

// selection is a validated pb.Selection and its action.
type selection struct {
	action      task.OperationAction
	queue, kind string
	within      []string // the queues that the caller may search; nil means all
	states      []task.State
	where       string         // the caller's, narrowed to failed tasks for a retry without states
	exclude     []task.ID      // sorted, without duplicates
	filter      *filter.Filter // see filter.OfPlan; it also applies exclude
}

// setStates validates and sets the selected states. The default is all live states that the action
// covers.
func (s *selection) setStates(words []pb.Task_State) error {
	covered := s.action.Covers()
	for i, w := range words {
		st, ok := message.ParseState(w)
		switch {
		case !ok || !slices.Contains(covered, st):
			return fault.Invalid("selection.states[%d] is %s, which %s doesn't cover: it covers %s", i, w, s.action, stateList(covered))
		case i > 0 && st.Finished() != s.states[0].Finished():
			return fault.Invalid("selection.states mixes finished states (completed, cancelled) with others: start one operation for each")
		case !slices.Contains(s.states, st):
			s.states = append(s.states, st)
		}
	}
	if len(words) == 0 {
		s.states = slices.DeleteFunc(covered, task.State.Finished)
	}
	return nil
}

func (s *selection) scan() raftfsm.Scan {
	return raftfsm.Scan{Queue: s.queue, Within: s.within, Kind: s.kind, States: s.states}
}

func newSelection(action pb.Operation_Action, in *pb.Selection) (*selection, error) {
	s := &selection{queue: in.GetQueue(), kind: in.GetKind(), where: in.GetWhere()}
	switch action {
	case pb.Operation_cancel:
		s.action = task.OperationCancel
	case pb.Operation_retry:
		s.action = task.OperationRetry
	case pb.Operation_delete:
		s.action = task.OperationDelete
	default:
		return nil, fault.Invalid("action is required: cancel, retry or delete")
	}
	if err := checkKeepDependencies(s.action, in); err != nil {
		return nil, err
	}
	if s.queue != "" {
		if err := message.CheckQueue("selection.", "queue", s.queue); err != nil {
			return nil, err
		}
	}
	if err := message.CheckLength("selection.", "kind", s.kind, message.MaxKind); err != nil {
		return nil, err
	}
	if err := s.setStates(in.GetStates()); err != nil {
		return nil, err
	}
	if err := s.setFilter(in); err != nil {
		return nil, err
	}
	return s, s.setExcluded(in.GetExcludeIds())
}

// setFilter compiles the filter that the operation will evaluate.
func (s *selection) setFilter(in *pb.Selection) (err error) {
	if s.filter, err = search.Compile("selection.where", s.where); err != nil {
		return err
	}
	if s.action == task.OperationRetry && len(in.GetStates()) == 0 && !isFailedOnly(s.where) {
		s.where = filter.FailedOnly(s.where)
	}
	if text := filter.OfPlan(&task.OperationPlan{Action: s.action, States: s.states, Filter: s.where}); text != in.GetWhere() {
		s.filter, err = filter.Stored(text)
	}
	return err
}

// setExcluded takes tasks out of the selection.
func (s *selection) setExcluded(texts []string) error {
	ids, err := message.TaskIDs("selection.", "exclude_ids", texts, task.MaxExcluded)
	if err != nil {
		return err
	}
	slices.Sort(ids)
	s.exclude = slices.Compact(ids)
	s.filter, err = s.filter.Without(s.exclude)
	return err
}

// isFailedOnly reports whether where is a result of filter.FailedOnly. Clients start a retry with
// the selection that its count has returned.
func isFailedOnly(where string) bool {
	failed := filter.FailedOnly("")
	rest, hasSuffix := strings.CutSuffix(where, ") && ("+failed+")")
	inner, hasPrefix := strings.CutPrefix(rest, "(")
	if !hasSuffix || !hasPrefix {
		return where == failed
	}
	_, err := filter.Compile(inner) // it fails unless the two parentheses are a pair
	return err == nil
}

// checkKeepDependencies refuses a selection that would override the retry guard.
func checkKeepDependencies(action task.OperationAction, in *pb.Selection) error {
	switch {
	case in == nil || in.KeepDependencies == nil:
		return nil
	case action != task.OperationRetry && in.GetKeepDependencies():
		return fault.Invalid("selection.keep_dependencies applies only to retry")
	case action == task.OperationRetry && !in.GetKeepDependencies():
		return fault.Invalid("selection.keep_dependencies cannot be false: to run tasks with unmet dependencies, " +
			"retry them by ID with keep_dependencies=false")
	}
	return nil
}

func stateList(list []task.State) string {
	words := make([]string, len(list))
	for i, st := range list {
		words[i] = st.String()
	}
	return strings.Join(words, ", ")
}
