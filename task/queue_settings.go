package task

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// This file has a queue's settings and their encoding.
//
// SetQueue and the record of a queue encode the settings in the same way. The first eight fields
// have fixed positions (append). Each later one follows a tag byte, and is omitted if it is not set
// (appendTags; see tail.go). Besides its field in QueueSettings, each setting has a SettingsField
// bit and a row in settingsFields.

// QueueSettings holds a queue's defaults and limits. A zero field selects the built-in default.
type QueueSettings struct {
	MaxAttempts     uint16
	MaxWorkerDeaths uint8
	Timeout         Duration
	TTL             Duration
	Backoff         Backoff

	// The history keeps finished tasks until it exceeds one of these limits on age, size and count.
	RetentionAge   Duration
	RetentionBytes uint64
	RetentionTasks uint64

	MaxRunning    uint32      // maximum running tasks in the queue
	Rate          Rate        // limit on task starts in the queue
	KeyMaxRunning uint32      // maximum running tasks per fair key
	KeyRate       Rate        // limit on task starts per fair key
	FairWeights   []KeyWeight // sorted by key; a key that is not listed has the weight 1
	PriorityAging Duration    // wait that is worth one priority level; 0 means strict priorities
	StickyWait    Duration    // how long a task is reserved for the worker of its sticky key

	// MaxTasks and MaxBytes limit the live tasks, excluding dead letters, and their payload bytes.
	// New tasks beyond a limit are refused. 0 is unlimited.
	MaxTasks uint64
	MaxBytes uint64

	// DeadLetterQueue receives this queue's dead letters. If it is empty or names this queue, they
	// stay here.
	DeadLetterQueue string

	// DeadLetterRetention is how long the dead letters in this queue are kept. 0 means no limit.
	DeadLetterRetention Duration

	// KeepStepValues makes the tasks that finish in this queue keep the values in their journals; see
	// journal_history.go.
	KeepStepValues bool

	// Fairness says whether the queue's fair keys share the task starts or the workers' time.
	Fairness Fairness

	// BegunFirst puts work that has begun before the other tasks of its priority and fair key; see
	// begun_first.go.
	BegunFirst bool

	// Breaker says which tasks share a circuit breaker; see breaker.go.
	Breaker BreakerMode

	// Declared is set if a cluster file declares the queue.
	Declared Declaration
}

// Fairness says what the fair keys of a queue share.
type Fairness uint8

// The kinds of fairness.
const (
	// FairnessTurns shares the task starts: the fair keys take turns.
	FairnessTurns Fairness = iota
	// FairnessTime shares the time that workers spend on the queue's tasks. It does not apply to a
	// queue with a rate limit; see fair_time.go.
	FairnessTime
)

// KeyWeight is how many tasks of a fair key are leased in one turn (1 to 1000).
type KeyWeight struct {
	Key    string
	Weight uint16
}

// SettingsField is a bit mask of the fields of QueueSettings.
type SettingsField uint32

// The fields.
const (
	FieldMaxAttempts SettingsField = 1 << iota
	FieldMaxWorkerDeaths
	FieldTimeout
	FieldTTL
	FieldBackoff
	FieldRetentionAge
	FieldRetentionBytes
	FieldRetentionTasks
	FieldMaxRunning
	FieldRate
	FieldKeyMaxRunning
	FieldKeyRate
	FieldFairWeights
	FieldPriorityAging
	FieldStickyWait
	FieldMaxTasks
	FieldMaxBytes
	FieldDeadLetterQueue
	FieldDeadLetterRetention
	FieldKeepStepValues
	FieldFairness
	FieldBegunFirst
	FieldBreaker
	FieldDeclared

	// fieldsOfDispatch has the fields that limit or order the dispatch of pending tasks.
	fieldsOfDispatch = FieldMaxRunning | FieldRate | FieldKeyMaxRunning | FieldKeyRate |
		FieldFairWeights | FieldPriorityAging | FieldStickyWait

	// fieldsOfLevelFeatures has the fields that LevelFeatures introduced.
	fieldsOfLevelFeatures = fieldsOfDispatch | FieldMaxTasks | FieldMaxBytes | FieldDeadLetterQueue
)

// Rate limits task starts to an average of Tasks per Per, with bursts of up to Burst. The zero
// value is unlimited.
type Rate struct {
	Tasks uint32
	Per   Duration
	Burst uint32 // 0 means Tasks
}

// IsZero reports whether there is no limit.
func (r Rate) IsZero() bool { return r.Tasks == 0 }

// interval returns the average time between starts, which is at least one microsecond.
func (r Rate) interval() Duration { return max(r.Per/Duration(max(r.Tasks, 1)), 1) }

// burstAllowance returns how far a burst may run ahead of the average rate. For example, 10 tasks
// per second with a burst of 5 have an interval of 100 ms, and a burst may run 400 ms ahead.
func (r Rate) burstAllowance() Duration {
	return Duration(cmp.Or(r.Burst, r.Tasks)-1) * r.interval()
}

// Built-in defaults for settings that a queue leaves unset.
const (
	defaultMaxAttempts     = 25
	defaultMaxWorkerDeaths = 3
	defaultBackoffInitial  = 1 * second
	defaultBackoffMaximum  = 3600 * second
	defaultBackoffFactor   = 2000 // in thousandths
	defaultRetentionAge    = 24 * 3600 * second
	defaultRetentionBytes  = 1 << 30
	defaultStickyWait      = 5 * second
)

// settingsFields says how each field is copied. Strings and slices are cloned, because a queue
// outlives the command that sets them.
var settingsFields = []struct {
	bit  SettingsField
	copy func(to, from *QueueSettings)
}{
	{FieldMaxAttempts, func(to, from *QueueSettings) { to.MaxAttempts = from.MaxAttempts }},
	{FieldMaxWorkerDeaths, func(to, from *QueueSettings) {
		to.MaxWorkerDeaths = from.MaxWorkerDeaths
	}},
	{FieldTimeout, func(to, from *QueueSettings) { to.Timeout = from.Timeout }},
	{FieldTTL, func(to, from *QueueSettings) { to.TTL = from.TTL }},
	{FieldBackoff, func(to, from *QueueSettings) {
		to.Backoff = from.Backoff
		to.Backoff.Delays = slices.Clone(from.Backoff.Delays)
	}},
	{FieldRetentionAge, func(to, from *QueueSettings) { to.RetentionAge = from.RetentionAge }},
	{FieldRetentionBytes, func(to, from *QueueSettings) {
		to.RetentionBytes = from.RetentionBytes
	}},
	{FieldRetentionTasks, func(to, from *QueueSettings) {
		to.RetentionTasks = from.RetentionTasks
	}},
	{FieldMaxRunning, func(to, from *QueueSettings) { to.MaxRunning = from.MaxRunning }},
	{FieldRate, func(to, from *QueueSettings) { to.Rate = from.Rate }},
	{FieldKeyMaxRunning, func(to, from *QueueSettings) { to.KeyMaxRunning = from.KeyMaxRunning }},
	{FieldKeyRate, func(to, from *QueueSettings) { to.KeyRate = from.KeyRate }},
	{FieldFairWeights, func(to, from *QueueSettings) {
		to.FairWeights = cloneWeights(from.FairWeights)
	}},
	{FieldPriorityAging, func(to, from *QueueSettings) { to.PriorityAging = from.PriorityAging }},
	{FieldStickyWait, func(to, from *QueueSettings) { to.StickyWait = from.StickyWait }},
	{FieldMaxTasks, func(to, from *QueueSettings) { to.MaxTasks = from.MaxTasks }},
	{FieldMaxBytes, func(to, from *QueueSettings) { to.MaxBytes = from.MaxBytes }},
	{FieldDeadLetterQueue, func(to, from *QueueSettings) {
		to.DeadLetterQueue = strings.Clone(from.DeadLetterQueue)
	}},
	{FieldDeadLetterRetention, func(to, from *QueueSettings) {
		to.DeadLetterRetention = from.DeadLetterRetention
	}},
	{FieldKeepStepValues, func(to, from *QueueSettings) {
		to.KeepStepValues = from.KeepStepValues
	}},
	{FieldFairness, func(to, from *QueueSettings) { to.Fairness = from.Fairness }},
	{FieldBegunFirst, func(to, from *QueueSettings) { to.BegunFirst = from.BegunFirst }},
	{FieldBreaker, func(to, from *QueueSettings) { to.Breaker = from.Breaker }},
	{FieldDeclared, func(to, from *QueueSettings) { to.Declared = from.Declared }},
}

// weightOf returns how many tasks of a fair key are leased in one turn.
func (s *QueueSettings) weightOf(key string) uint16 {
	byKey := func(w KeyWeight, key string) int { return cmp.Compare(w.Key, key) }
	i, ok := slices.BinarySearchFunc(s.FairWeights, key, byKey)
	if !ok {
		return 1
	}
	return max(s.FairWeights[i].Weight, 1)
}

// append encodes the settings that have fixed positions.
func (s *QueueSettings) append(b []byte) []byte {
	b = wire.AppendUint(b, uint64(s.MaxAttempts))
	b = append(b, s.MaxWorkerDeaths)
	b = wire.AppendInt(b, s.Timeout)
	b = wire.AppendInt(b, s.TTL)
	b = appendBackoff(b, s.Backoff)
	b = wire.AppendInt(b, s.RetentionAge)
	b = wire.AppendUint(b, s.RetentionBytes)
	return wire.AppendUint(b, s.RetentionTasks)
}

// isUnset reports whether all settings are the defaults. QueueSettings is not comparable, so it
// compares encodings.
func (s *QueueSettings) isUnset() bool {
	var own, unset [64]byte
	if len(s.appendTags(own[:0])) > 0 {
		return false
	}
	var none QueueSettings
	return bytes.Equal(s.append(own[:0]), none.append(unset[:0]))
}

// read decodes the output of append.
func (s *QueueSettings) read(r *reader) {
	s.MaxAttempts = r.Uint16()
	s.MaxWorkerDeaths = r.Byte()
	s.Timeout = r.Int()
	s.TTL = r.Int()
	s.Backoff = r.backoff()
	s.RetentionAge = r.Int()
	s.RetentionBytes = r.Uint()
	s.RetentionTasks = r.Uint()
}

// Tags of a queue's optional fields, which are omitted when zero. They are part of the on-disk
// formats. The settings share this sequence with the other fields of a queue's record, which
// queue.appendTags encodes.
const (
	tagMaxRunning = iota + 1
	tagRate
	tagKeyMaxRunning
	tagKeyRate
	tagFairWeights
	tagPriorityAging
	tagTurns
	tagLimit
	tagStickyWait
	tagMaxTasks
	tagMaxBytes
	tagDeadLetterQueue
	tagErased
	tagKeysUntil
	tagHistoryCorrection
	tagDeadLetterRetention
	tagFailureStreak
	tagKeepStepValues
	tagFairnessTime
	tagBegunFirst
	tagFairClock
	tagBreaker
	tagBreakerSince
	tagFairFloor
	tagErrorCuts
	tagQueueDeclared
)

// appendTags encodes the tagged settings that are set.
func (s *QueueSettings) appendTags(b []byte) []byte {
	if s.MaxRunning != 0 {
		b = append(b, tagMaxRunning)
		b = wire.AppendUint(b, uint64(s.MaxRunning))
	}
	if s.Rate != (Rate{}) {
		b = append(b, tagRate)
		b = s.Rate.append(b)
	}
	if s.KeyMaxRunning != 0 {
		b = append(b, tagKeyMaxRunning)
		b = wire.AppendUint(b, uint64(s.KeyMaxRunning))
	}
	if s.KeyRate != (Rate{}) {
		b = append(b, tagKeyRate)
		b = s.KeyRate.append(b)
	}

	if len(s.FairWeights) > 0 {
		b = append(b, tagFairWeights)
		b = wire.AppendUint(b, uint64(len(s.FairWeights)))
		for _, w := range s.FairWeights {
			b = wire.AppendBytes(b, w.Key)
			b = wire.AppendUint(b, uint64(w.Weight))
		}
	}
	if s.PriorityAging != 0 {
		b = append(b, tagPriorityAging)
		b = wire.AppendInt(b, s.PriorityAging)
	}
	if s.StickyWait != 0 {
		b = append(b, tagStickyWait)
		b = wire.AppendInt(b, s.StickyWait)
	}

	if s.MaxTasks != 0 {
		b = append(b, tagMaxTasks)
		b = wire.AppendUint(b, s.MaxTasks)
	}
	if s.MaxBytes != 0 {
		b = append(b, tagMaxBytes)
		b = wire.AppendUint(b, s.MaxBytes)
	}

	if s.DeadLetterQueue != "" {
		b = append(b, tagDeadLetterQueue)
		b = wire.AppendBytes(b, s.DeadLetterQueue)
	}
	if s.DeadLetterRetention != 0 {
		b = append(b, tagDeadLetterRetention)
		b = wire.AppendInt(b, s.DeadLetterRetention)
	}

	if s.KeepStepValues {
		b = append(b, tagKeepStepValues)
	}
	if s.Fairness == FairnessTime {
		b = append(b, tagFairnessTime)
	}
	if s.BegunFirst {
		b = append(b, tagBegunFirst)
	}
	if s.Breaker != BreakerOff {
		b = append(b, tagBreaker, byte(s.Breaker))
	}
	return s.Declared.appendTag(b, tagQueueDeclared)
}

// readTag decodes one tagged setting. Its strings alias the input.
func (s *QueueSettings) readTag(tag byte, r *reader) {
	switch tag {
	case tagMaxRunning:
		s.MaxRunning = r.Uint32()
	case tagRate:
		s.Rate = r.rate()
	case tagKeyMaxRunning:
		s.KeyMaxRunning = r.Uint32()
	case tagKeyRate:
		s.KeyRate = r.rate()
	case tagFairWeights:
		s.FairWeights = make([]KeyWeight, r.Count())
		for i := range s.FairWeights {
			s.FairWeights[i] = KeyWeight{
				Key:    r.Text(),
				Weight: r.Uint16(),
			}
		}
	case tagPriorityAging:
		s.PriorityAging = r.Int()
	case tagStickyWait:
		s.StickyWait = r.Int()
	case tagMaxTasks:
		s.MaxTasks = r.Uint()
	case tagMaxBytes:
		s.MaxBytes = r.Uint()
	case tagDeadLetterQueue:
		s.DeadLetterQueue = r.Text()
	case tagDeadLetterRetention:
		s.DeadLetterRetention = r.Int()
		if s.DeadLetterRetention <= 0 {
			r.Fail()
		}
	case tagKeepStepValues:
		s.KeepStepValues = true
	case tagFairnessTime:
		s.Fairness = FairnessTime
	case tagBegunFirst:
		s.BegunFirst = true
	case tagBreaker:
		s.Breaker = BreakerMode(r.ByteMax(byte(BreakerKey)))
		if s.Breaker == BreakerOff {
			r.Fail()
		}
	case tagQueueDeclared:
		s.Declared = r.declaration()
	default:
		r.Fail()
	}
}

// append encodes a rate, which reader.rate decodes.
func (r Rate) append(b []byte) []byte {
	b = wire.AppendUint(b, uint64(r.Tasks))
	b = wire.AppendInt(b, r.Per)
	return wire.AppendUint(b, uint64(r.Burst))
}

func (r *reader) rate() Rate {
	return Rate{
		Tasks: r.Uint32(),
		Per:   r.Int(),
		Burst: r.Uint32(),
	}
}

// cloneWeights copies a list of weights, including their keys.
func cloneWeights(list []KeyWeight) []KeyWeight {
	list = slices.Clone(list)
	for i := range list {
		list[i].Key = strings.Clone(list[i].Key)
	}
	return list
}
