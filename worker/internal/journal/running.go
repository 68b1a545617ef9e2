package journal

import "time"

// markBegun notes that the step's function is about to be called, and returns the time.
func (c *stepCall) markBegun() time.Time {
	c.journal.mu.Lock()
	defer c.journal.mu.Unlock()
	c.began = time.Now()
	return c.began
}

// OldestRunning returns the step whose function has run the longest, and when that call began. The
// name is empty if none is running.
func (j *Journal) OldestRunning() (name string, began time.Time) {
	if !j.StartedStep() {
		return "", time.Time{}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for c := range j.running {
		if c.began.IsZero() {
			continue
		}
		winsTie := c.began.Equal(began) && c.slot.name < name // the result must not depend on the order of the map
		if name == "" || c.began.Before(began) || winsTie {
			name = c.slot.name
			began = c.began
		}
	}
	return name, began
}
