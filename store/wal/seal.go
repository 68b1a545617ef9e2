package wal

// Seal continues the log in a new file, and keeps the existing files from being recycled. Once the
// entries that the log now has are deleted, Trim therefore leaves no file with any of their bytes.
// The log must not be reopened in between.
//
// If Seal returns disk.ErrNoSpace, the entries are unchanged.
func (l *Log) Seal() error {
	if len(l.segments) == 0 {
		return ErrClosed
	}
	if err := l.Trim(); err != nil { // the prepared segment and the spare file may have old entries
		return err
	}
	c := &segmentMaintenance{ops: &l.ops, dir: l.dir, number: l.active().number + 1, size: l.growStep}
	c.run()
	if c.err != nil {
		return c.err
	}
	l.prepared = c.created
	for _, s := range l.segments {
		s.noReuse = true
	}
	return l.roll()
}
