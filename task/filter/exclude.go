package filter

import (
	"slices"

	"github.com/rowlock/rowlock/task"
)

// Without returns a filter that selects the tasks of f, except those with the given IDs, which must be
// in ascending order. An expression would have room for only a few hundred IDs.
func (f *Filter) Without(ids []task.ID) (*Filter, error) {
	if len(ids) == 0 {
		return f, nil
	}
	if f.All() { // scans do not evaluate such a filter
		everything, err := Compile("true")
		if err != nil {
			return nil, err
		}
		f = everything
	}

	isIncluded := func(s *subject) verdict {
		_, excluded := slices.BinarySearch(ids, s.task.ID)
		return verdictOf(!excluded)
	}
	narrowed := *f
	conditions := &narrowed.conditions
	conditions.quick[Outline] = append(slices.Clip(conditions.quick[Outline]), isIncluded)
	conditions.bySort = decidedBy(no, []condition{conditions.bySort, unknown})
	return &narrowed, nil
}
