package task

import "iter"

// Cuttable describes a live task whose errors CutErrors would make smaller.
type Cuttable struct {
	ID       ID
	FailedAt Time   // the time of its last error
	Queue    uint32 // the number of its queue
	// ErrorBytes is the memory of its errors, and RecordBytes the size of the task's stored record,
	// which includes them.
	ErrorBytes, RecordBytes uint32
}

// ScanCuttable examines up to limit live tasks with IDs above after, and appends the cuttable ones
// to list. It returns the value of after with which to continue, or 0 at the end.
func (v View) ScanCuttable(list []Cuttable, after ID, limit int) (_ []Cuttable, next ID) {
	var fields cold // reused, so that the scan does not allocate for each task
	complete := v.m.index.Between(after, 0, false /* backwards */, func(id ID, slot slot) bool {
		if rec := v.m.tasks.At(slot); rec.hasFlag(flagErrors) {
			v.m.readCold(rec, &fields)
			if bytes := v.m.cuttableBytes(fields.errors); bytes > 0 {
				list = append(list, Cuttable{
					ID:          id,
					FailedAt:    fields.errors[len(fields.errors)-1].At,
					Queue:       v.m.tasks.shape(rec).queue,
					ErrorBytes:  uint32(bytes),
					RecordBytes: uint32(v.m.transitionBytes(rec, rec.state)),
				})
			}
		}
		next = id
		limit--
		return limit > 0
	})

	if complete {
		return list, 0
	}
	return list, next
}

// ErrorCuts yields the queues in which errors have been cut, by name.
func (v View) ErrorCuts() iter.Seq2[string, ErrorCuts] {
	return func(yield func(string, ErrorCuts) bool) {
		for queue := range v.m.allQueues() {
			if queue.cuts.Tasks > 0 && !yield(queue.name, queue.cuts) {
				return
			}
		}
	}
}
