package task

import "testing"

// TestLevel5LimitsAreFrozen pins the limits that Apply enforces, most of which are too large for a recorded history to reach. A member
// with another value would compute another state than a 0.3.0 member, so a new value needs a new constant and a new feature level.
func TestLevel5LimitsAreFrozen(t *testing.T) {
	const day = 24 * 3600 * second
	checkFrozen(t, frozenLimits{
		"audit bytes":               {maxAuditBytes, 16 << 20},
		"audit records":             {maxAudits, 50_000},
		"audit target":              {maxAuditTarget, 16 << 10},
		"backfilled tasks":          {MaxBackfillTasks, 10_000},
		"batch callback bytes":      {MaxBatchCallbackBytes, 64 << 10},
		"callbacks per command":     {maxCallbacks, 256},
		"document body":             {maxDocumentBody, 64 << 10},
		"document bytes":            {maxDocumentBytes, 32 << 20},
		"documents":                 {maxDocuments, 10_000},
		"error text":                {maxErrorText, 4 << 10},
		"errors per task":           {maxErrors, 10},
		"finished group bytes":      {MaxFinishedBytes, 128 << 20},
		"finished groups":           {MaxFinished, 100_000},
		"imported tasks":            {MaxImportTasks, 1000},
		"inline journal bytes":      {maxInlineJournal, 64 << 10},
		"inline journal value":      {maxInlineValue, 256},
		"interruptions per task":    {maxInterruptions, 5},
		"journal bytes":             {maxJournalBytes, 1792 << 10},
		"journal entries":           {MaxJournalEntries, 20_000},
		"journal entry name":        {MaxEntryName, 256},
		"journal entry value":       {MaxEntryValue, 1 << 20},
		"journal value bytes":       {MaxJournalValueBytes, 64 << 20},
		"leases per session":        {maxSessionLeases, 4096},
		"payload":                   {maxPayload, 1 << 20},
		"producer retry window":     {minRetryWindow, 300 * second},
		"producers":                 {maxProducers, 100_000},
		"queues":                    {maxQueues, 10_000},
		"requests":                  {maxRequests, 1_000_000},
		"requests expired per tick": {maxRequestExpiry, 65_536},
		"result hold age":           {MaxResultHoldAge, 14 * day},
		"result hold bytes":         {MaxResultHoldBytes, 1 << 30},
		"schedule bytes":            {MaxScheduleBytes, 512 << 20},
		"schedules":                 {MaxSchedules, 100_000},
		"sticky keys":               {maxSticky, 10_000},
		"tasks per purge step":      {maxPurgeScan, 65_536},
		"tasks per workflow":        {MaxGraphTasks, 1000},
		"transitions per command":   {maxTransitions, 4096},
	})
}

// TestLevel7LimitsAreFrozen pins the further limits that Apply enforces in 0.5.0.
func TestLevel7LimitsAreFrozen(t *testing.T) {
	checkFrozen(t, frozenLimits{
		"bytes per command":          {WorkBytes, 8 << 20},
		"bytes per lease":            {LeaseBytes, 2 << 20},
		"bytes reserved for races":   {maxRaceBytes, 80_000},
		"ended operations":           {maxEndedOperations, 1000},
		"idempotency key prefix":     {MaxKeyPrefix, 64},
		"inline payload":             {InlinePayload, 4 << 10},
		"iterations per journal":     {MaxIterations, 256},
		"joined batches":             {maxJoined, 1000},
		"kept runs":                  {KeptRuns, 20},
		"live runs per schedule":     {MaxScheduleLive, 1000},
		"messages per task":          {MaxMessages, 1000},
		"operations":                 {MaxOperations, 100},
		"recorded runs":              {maxRecordedRuns, 22},
		"replaced children":          {maxReplacedChildren, 1000},
		"tasks per later purge step": {maxPurgeStep, 512},
		"tick ranges":                {maxTickRanges, 16},
	})
}

// TestLevel8LimitsAreFrozen pins the further limits that Apply enforces in 0.6.0.
func TestLevel8LimitsAreFrozen(t *testing.T) {
	checkFrozen(t, frozenLimits{
		"attempts of a step":          {MaxStepAttempt, 1<<31 - 1},
		"lost leases, at least":       {int64(MaxLostLeases(1)), 5},
		"lost leases, at most":        {int64(MaxLostLeases(255)), 257},
		"reason of an unreached task": {maxUnreachedText, 128},
	})
}

// TestLevel9LimitsAreFrozen pins the further limits that Apply enforces in 0.7.0.
func TestLevel9LimitsAreFrozen(t *testing.T) {
	checkFrozen(t, frozenLimits{
		"held kinds per queue":  {maxKindHolds, 1000},
		"hold reason":           {MaxHoldReason, 256},
		"IDs per second":        {idsPerSecond, 1 << 20},
		"kept checkpoint":       {maxKeptCheckpoint, 128 << 10},
		"kept checkpoint bytes": {maxKeptValues, 1 << 20},
		"missed steps":          {MaxMissedSteps, 10},
		"renewer of a session":  {maxRenewer, 1 << 10},
		"schedule note reason":  {MaxScheduleReason, 256},
		"skipped IDs":           {maxSpare, 1 << 32},
	})
}

// TestLevel10LimitsAreFrozen pins the further limits that Apply enforces in 0.8.0.
func TestLevel10LimitsAreFrozen(t *testing.T) {
	checkFrozen(t, frozenLimits{
		"expiry slack, at least":   {expirySlack(second), second},
		"expiry slack of an hour":  {expirySlack(3600 * second), 36 * second},
		"retrying time of one run": {longestRetrying, 47_295 * second},
	})
}

// TestLevel11LimitsAreFrozen pins the further limits that Apply enforces in 0.9.0.
func TestLevel11LimitsAreFrozen(t *testing.T) {
	checkFrozen(t, frozenLimits{
		"lead of a fair key":    {maxLead, 60 * second},
		"least cost of a lease": {minSlotTime, second / 1000},
		"kinds below level 11":  {fewKinds, 100},
	})
}

// TestLevel12LimitsAreFrozen pins the further limits that Apply enforces in 0.10.0.
func TestLevel12LimitsAreFrozen(t *testing.T) {
	checkFrozen(t, frozenLimits{
		"failures that open a breaker": {breakerThreshold, 5},
		"life of an idle breaker":      {breakerIdle, 3600 * second},
		"bytes of a breaker's error":   {maxBreakerError, 256},
		"least time between probes":    {minProbeInterval, second / 10},
		"most time between probes":     {maxProbeInterval, 30 * second},
		"tasks for each transition":    {tasksPerTransition, 4},
	})
}

// TestLevel13LimitsAreFrozen pins the further limits that Apply enforces in 0.11.0.
func TestLevel13LimitsAreFrozen(t *testing.T) {
	checkFrozen(t, frozenLimits{
		"bytes of a cut error": {maxCutText, 100},
		"overhead of an error": {errorOverhead, 12},
	})
}

// TestLevel14LimitsAreFrozen pins the further limits that Apply enforces in 0.12.0.
func TestLevel14LimitsAreFrozen(t *testing.T) {
	checkFrozen(t, frozenLimits{
		"lost sessions":           {maxLostSessions, 5000},
		"lost session bytes":      {maxLostSessionBytes, 2 << 20},
		"default retention age":   {defaultRetentionAge, 24 * 3600 * second},
		"default retention bytes": {defaultRetentionBytes, 1 << 30},
	})
}

// TestLifetimesAreFrozen pins how long Apply keeps records, and the lengths of the texts that it stores.
func TestLifetimesAreFrozen(t *testing.T) {
	const hour = 3600 * second
	checkFrozen(t, frozenLimits{
		"audit records":      {auditRetention, 400 * 24 * hour},
		"finished batches":   {BatchTTL, 24 * hour},
		"finished workflows": {workflowRetention, 24 * hour},
		"idle producers":     {ProducerTTL, hour},
		"refused callbacks":  {CallbackTTL, 7 * 24 * hour},
		"request IDs":        {requestTTL, 24 * hour},

		"audit queues":  {MaxAuditQueues, 4 << 10},
		"audit reason":  {maxAuditReason, 1 << 10},
		"audit text":    {maxAuditText, 256},
		"document name": {maxDocumentName, 256},
		"progress text": {maxProgressText, 1 << 10},
		"schedule name": {maxScheduleName, 128},
		"schedule text": {maxScheduleText, 1 << 10},
	})
}

// frozenLimits holds the current and the released value of each limit.
type frozenLimits map[string]struct{ got, want int64 }

func checkFrozen(t *testing.T, limits frozenLimits) {
	t.Helper()
	for name, limit := range limits {
		if limit.got != limit.want {
			t.Errorf("%s: got %d, want %d", name, limit.got, limit.want)
		}
	}
}
