package task

// Different clusters assign the same IDs, so an imported task's ID may be taken. The task is then imported under an alternative ID, or
// place. Places are derived from the original ID, so that a repeated import finds the task again. They are above the IDs of any cluster
// that was never restored, and below the IDs assigned after any restore (see idsPerSecond).
const (
	placesBegin ID = 1 << 49
	placesEnd   ID = 1 << 50
	// The low placeBits bits of an ID are preserved, because the index is most compact for consecutive IDs.
	placeBits = 20
)

// Places is the number of alternative IDs under which a task may be imported.
const Places = 4

// Place returns the n-th alternative ID, or id itself if n is 0.
func (id ID) Place(n int) ID {
	if n == 0 {
		return id
	}
	x := uint64(id>>placeBits)<<8 | uint64(n) // mixed with the SplitMix64 finalizer
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	x ^= x >> 31
	return placesBegin | ID(x)<<placeBits&(placesBegin-1) | id&(1<<placeBits-1)
}

// MayBe reports whether other is id or one of its alternative IDs.
func (id ID) MayBe(other ID) bool {
	for n := range Places + 1 {
		if id.Place(n) == other {
			return true
		}
	}
	return false
}

// HasPlaces reports whether any task may have been imported under an alternative ID.
func (m *Machine) HasPlaces() bool { return m.nextID >= placesEnd }

// Reserve returns a command that advances the ID counter past the given tasks and their pending children, so that no new task takes one of
// their IDs. It returns nil if the counter is already past them.
func (m *Machine) Reserve(tasks []ImportedTask) *AdvanceCounters {
	var highest ID
	reserve := func(id ID) {
		if m.admitID(id) != OK {
			return
		}
		if id >= placesBegin && id < placesEnd {
			id = placesEnd - 1
		}
		highest = max(highest, id)
	}
	for i := range tasks {
		reserve(tasks[i].ID)
		for k := range tasks[i].Steps {
			if e := &tasks[i].Steps[k]; e.IsPendingChild() {
				reserve(e.Child)
			}
		}
	}
	switch {
	case highest < m.nextID:
		return nil
	case highest-m.nextID < maxSpare:
		return &AdvanceCounters{Spare: uint64(highest-m.nextID) + 1}
	}
	return &AdvanceCounters{Now: Time(highest/idsPerSecond+1) * second}
}
