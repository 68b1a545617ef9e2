package task

// Clusters number their tasks alike. An import puts a task whose ID another task has under one of a few others, which follow from its own,
// so that a repeated import finds it there. They lie above the IDs of any cluster that was never restored, and below those of any that was
// (idsPerSecond).
const (
	placesBegin ID = 1 << 49
	placesEnd   ID = 1 << 50
	// Neighbours stay neighbours: that is what the index is good at.
	placeBits = 20
)

// Places is how many other IDs a task may come back under.
const Places = 4

// Place is the n-th of them; 0: its own.
func (id ID) Place(n int) ID {
	if n == 0 {
		return id
	}
	x := uint64(id>>placeBits)<<8 | uint64(n) // mixed as splitmix64 does
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	x ^= x >> 31
	return placesBegin | ID(x)<<placeBits&(placesBegin-1) | id&(1<<placeBits-1)
}

// MayBe reports whether a task may have come back under another ID.
func (id ID) MayBe(other ID) bool {
	for n := range Places + 1 {
		if id.Place(n) == other {
			return true
		}
	}
	return false
}

// HasPlaces reports whether a task may have been put under another ID than its own already.
func (m *Machine) HasPlaces() bool { return m.nextID >= placesEnd }

// Reserve returns the command behind which no new task gets the ID of one that is to be put back, or of its children; nil: none does.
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
