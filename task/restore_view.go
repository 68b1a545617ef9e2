package task

// Timeline returns the current timeline.
func (v View) Timeline() Timeline { return v.m.timeline }

// Suspended returns the current suspension, or false if the cluster is not suspended.
func (v View) Suspended() (Suspension, bool) { return v.m.suspension, v.m.isClusterSuspended() }

// Archived returns how far the log has been archived.
func (v View) Archived() Archived { return v.m.archived }

// Adopts decides whether restoring a backup should bring the backup's tokens, settings and audit
// log into this cluster. Only a new cluster adopts them: one that shares no history with the
// backup, has not been restored before, and either has no tokens or has never had a task. Any other
// cluster keeps its own tokens, which are more recent than the backup's.
func (v View) Adopts(backup View) Adoption {
	last := Adoption{Sequence: backup.m.audit.nextSequence() - 1, Hash: backup.m.audit.lastHash}
	if last.Sequence == 0 {
		return Adoption{}
	}

	restored := v.m.timeline.ID != 0
	trimmedAudit := v.m.audit.firstSequence > 1
	inUse := v.TokenRecords() > 0 && v.m.hasAssignedIDs()
	if restored || trimmedAudit || inUse {
		return Adoption{}
	}

	// The cluster shares history with the backup if it has the backup's oldest audit record.
	oldest := backup.m.audit.page(0, 1)[0]
	if own := v.m.audit.page(oldest.Sequence-1, 1); len(own) > 0 && own[0].Hash == oldest.Hash {
		return Adoption{}
	}
	return last
}

// TokenRecords returns the number of named tokens and OIDC grants.
func (v View) TokenRecords() int {
	if space := v.m.documents.spaces[SpaceToken]; space != nil {
		return len(space.sorted)
	}
	return 0
}
