package task

// timerArity is the number of children per node of the timer heap. Four keep siblings in one cache line.
const timerArity = 4

type timer struct {
	at    Time
	slot  slot
	extra slot // slot of the task's extra, which records the timer's position
}

// timers is a heap with the next deadline of each task that has one, such as its run time, timeout or expiry. It is ordered by (at, ID),
// which is the same on every member. It does not use the generic indexed heap because it is the hottest heap: its entries store their time
// inline, and it makes no calls through a heapOrder.
type timers struct {
	heap  series[timer]
	tasks *slab
}

func (t *timers) less(a, b timer) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	return t.tasks.at(a.slot).id < t.tasks.at(b.slot).id
}

func (t *timers) place(i int, v timer) {
	*t.heap.at(i) = v
	t.tasks.extras.at(v.extra).timer = uint32(i + 1)
}

func (t *timers) up(i int) {
	v := *t.heap.at(i)
	for i > 0 {
		parent := (i - 1) / timerArity
		if !t.less(v, *t.heap.at(parent)) {
			break
		}
		t.place(i, *t.heap.at(parent))
		i = parent
	}
	t.place(i, v)
}

func (t *timers) down(i int) {
	v := *t.heap.at(i)
	for {
		first := i*timerArity + 1
		if first >= t.heap.len() {
			break
		}
		least := first
		for c := first + 1; c < min(first+timerArity, t.heap.len()); c++ {
			if t.less(*t.heap.at(c), *t.heap.at(least)) {
				least = c
			}
		}
		if !t.less(*t.heap.at(least), v) {
			break
		}
		t.place(i, *t.heap.at(least))
		i = least
	}
	t.place(i, v)
}

// set sets a task's timer, or clears it if at is 0.
func (t *timers) set(s slot, at Time) {
	r := t.tasks.at(s)
	if at == 0 {
		t.clear(r)
		return
	}
	x := t.tasks.extend(r)
	if x.timer == 0 {
		t.heap.push(timer{at: at, slot: s, extra: r.extra})
		t.up(t.heap.len() - 1)
		return
	}
	i := int(x.timer - 1)
	v := t.heap.at(i)
	if v.at == at {
		return
	}
	earlier := at < v.at
	v.at = at
	if earlier {
		t.up(i)
	} else {
		t.down(i)
	}
}

func (t *timers) clear(r *record) {
	x := t.tasks.extra(r)
	if x.timer == 0 {
		return
	}
	i := int(x.timer - 1)
	x.timer = 0
	moved := t.heap.pop()
	if i == t.heap.len() {
		return
	}
	t.place(i, moved)
	t.up(i)
	t.down(int(t.tasks.extras.at(moved.extra).timer - 1))
}

// next returns the earliest timer.
func (t *timers) next() (timer, bool) {
	if t.heap.len() == 0 {
		return timer{}, false
	}
	return *t.heap.at(0), true
}
