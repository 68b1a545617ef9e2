package queues

import (
	"maps"
	"slices"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
	"github.com/rowlock/rowlock/task"
)

func queueSettings(in *pb.QueueSettings) (out task.QueueSettings, err error) {
	if out.MaxAttempts, err = message.Attempts("settings.max_attempts", in.GetMaxAttempts()); err != nil {
		return out, err
	}
	if out.MaxWorkerDeaths, err = message.Deaths("settings.max_worker_deaths", in.GetMaxWorkerDeaths()); err != nil {
		return out, err
	}
	for _, f := range []struct {
		name string
		from float64
		to   *task.Duration
	}{
		{"timeout_seconds", in.GetTimeoutSeconds(), &out.Timeout}, {"ttl_seconds", in.GetTtlSeconds(), &out.TTL},
		{"retention_seconds", in.GetRetentionSeconds(), &out.RetentionAge},
		{"priority_aging_seconds", in.GetPriorityAgingSeconds(), &out.PriorityAging},
		{"sticky_wait_seconds", in.GetStickyWaitSeconds(), &out.StickyWait},
		{"dead_letter_retention_seconds", in.GetDeadLetterRetentionSeconds(), &out.DeadLetterRetention},
	} {
		if *f.to, err = message.Microseconds("settings.", f.name, f.from); err != nil {
			return out, err
		}
	}
	out.RetentionBytes = in.GetRetentionBytes()
	out.RetentionTasks = in.GetRetentionTasks()
	out.KeepStepValues = in.GetKeepStepValues()
	if err := setQueueLimits(&out, in); err != nil {
		return out, err
	}
	if out.Fairness, err = fairness(in.GetFairness()); err != nil {
		return out, err
	}
	out.BegunFirst = in.GetBegunFirst()
	out.Breaker, err = breakerMode(in.GetBreaker())
	if err != nil {
		return out, err
	}
	out.Backoff, err = message.Backoff("settings.", in.GetBackoff())
	return out, err
}

func fairness(in pb.QueueSettings_Fairness) (task.Fairness, error) {
	switch in {
	case pb.QueueSettings_turns:
		return task.FairnessTurns, nil
	case pb.QueueSettings_time:
		return task.FairnessTime, nil
	}
	return 0, fault.Invalid("settings.fairness must be turns or time, not %d", in)
}

// breakerModes maps the state machine's breaker modes to the API's enum.
var breakerModes = [...]pb.QueueSettings_BreakerMode{
	task.BreakerOff:  pb.QueueSettings_off,
	task.BreakerKind: pb.QueueSettings_kind,
	task.BreakerKey:  pb.QueueSettings_key,
}

func breakerMode(in pb.QueueSettings_BreakerMode) (task.BreakerMode, error) {
	mode := slices.Index(breakerModes[:], in)
	if mode < 0 {
		return 0, fault.Invalid("settings.breaker must be kind, key or off, not %d", in)
	}
	return task.BreakerMode(mode), nil
}

// settingsFields returns the settings that a request changes: those that it names, or else those
// that it sets. s is their converted form.
func settingsFields(req *pb.SetQueueRequest, s *task.QueueSettings) (fields task.SettingsField, err error) {
	names := req.GetFields()
	in := req.GetSettings()
	table := []struct {
		name string
		bit  task.SettingsField
		set  bool
	}{
		{"max_attempts", task.FieldMaxAttempts, s.MaxAttempts != 0},
		{"max_worker_deaths", task.FieldMaxWorkerDeaths, s.MaxWorkerDeaths != 0},
		{"timeout_seconds", task.FieldTimeout, s.Timeout != 0},
		{"ttl_seconds", task.FieldTTL, s.TTL != 0},
		{"backoff", task.FieldBackoff, !s.Backoff.IsZero()},
		{"retention_seconds", task.FieldRetentionAge, s.RetentionAge != 0},
		{"retention_bytes", task.FieldRetentionBytes, s.RetentionBytes != 0},
		{"retention_tasks", task.FieldRetentionTasks, s.RetentionTasks != 0},
		{"max_running", task.FieldMaxRunning, s.MaxRunning != 0},
		{"rate", task.FieldRate, !s.Rate.IsZero()},
		{"key_max_running", task.FieldKeyMaxRunning, s.KeyMaxRunning != 0},
		{"key_rate", task.FieldKeyRate, !s.KeyRate.IsZero()},
		{"fair_weights", task.FieldFairWeights, len(s.FairWeights) != 0},
		{"priority_aging_seconds", task.FieldPriorityAging, s.PriorityAging != 0},
		{"sticky_wait_seconds", task.FieldStickyWait, s.StickyWait != 0},
		{"max_tasks", task.FieldMaxTasks, s.MaxTasks != 0},
		{"max_bytes", task.FieldMaxBytes, s.MaxBytes != 0},
		{"dead_letter_queue", task.FieldDeadLetterQueue, s.DeadLetterQueue != ""},
		{"dead_letter_retention_seconds", task.FieldDeadLetterRetention, s.DeadLetterRetention != 0},
		{"keep_step_values", task.FieldKeepStepValues, s.KeepStepValues},
		{"fairness", task.FieldFairness, in != nil && in.Fairness != nil},
		{"begun_first", task.FieldBegunFirst, in != nil && in.BegunFirst != nil},
		{"breaker", task.FieldBreaker, in != nil && in.Breaker != nil},
	}
	for _, f := range table {
		if len(names) == 0 && f.set {
			fields |= f.bit
		}
	}
names:
	for _, name := range names {
		for _, f := range table {
			if f.name == name {
				fields |= f.bit
				continue names
			}
		}
		return 0, fault.Invalid("fields has %q, which is not a field of settings", message.Clip(name))
	}
	return fields, nil
}

// Allowed ranges for a queue's rates and weights.
const (
	MaxRateTasks   = 1_000_000
	MaxRateSeconds = 86_400
	minRateSeconds = 0.001
	maxWeight      = 1000
	maxWeights     = 1000
)

// setQueueLimits validates and converts a queue's concurrency limits, rate limits and fair key
// weights.
func setQueueLimits(out *task.QueueSettings, in *pb.QueueSettings) (err error) {
	out.MaxRunning = in.GetMaxRunning()
	out.KeyMaxRunning = in.GetKeyMaxRunning()
	if out.Rate, err = rate("settings.rate", in.GetRate()); err != nil {
		return err
	}
	if out.KeyRate, err = rate("settings.key_rate", in.GetKeyRate()); err != nil {
		return err
	}
	out.FairWeights, err = weights(in.GetFairWeights())
	return err
}

// rate validates and converts a rate limit. A nil message means no limit.
func rate(field string, in *pb.Rate) (task.Rate, error) {
	if in == nil {
		return task.Rate{}, nil
	}
	per := in.GetPerSeconds()
	if per == 0 {
		per = 1
	}
	switch {
	case in.GetTasks() == 0 || in.GetTasks() > MaxRateTasks:
		return task.Rate{}, fault.Invalid("%s.tasks must be 1 to %d, not %d: to stop a queue, pause it", field, MaxRateTasks, in.GetTasks())
	case !(per >= minRateSeconds && per <= MaxRateSeconds): // also rejects NaN
		return task.Rate{}, fault.Invalid("%s.per_seconds must be %g to %d, not %g", field, minRateSeconds, MaxRateSeconds, per)
	case in.GetBurst() > MaxRateTasks:
		return task.Rate{}, fault.Invalid("%s.burst must be at most %d, not %d", field, MaxRateTasks, in.GetBurst())
	}
	out := task.Rate{Tasks: in.GetTasks(), Per: task.Duration(per * 1e6), Burst: in.GetBurst()}
	if out.Per < task.Duration(out.Tasks) {
		return task.Rate{}, fault.Invalid("%s of %d tasks in %g seconds exceeds one per microsecond", field, out.Tasks, per)
	}
	return out, nil
}

func weights(in map[string]uint32) ([]task.KeyWeight, error) {
	if len(in) > maxWeights {
		return nil, fault.OverLimit("settings.fair_weights", len(in), "keys", maxWeights, "omit keys with the default weight of 1")
	}
	var out []task.KeyWeight
	for _, key := range slices.Sorted(maps.Keys(in)) {
		if err := message.CheckLength("settings.fair_weights.", "key", key, message.MaxFairKey); err != nil {
			return nil, err
		}
		if w := in[key]; w == 0 || w > maxWeight {
			return nil, fault.Invalid("settings.fair_weights[%q] must be 1 to %d, not %d", message.Clip(key), maxWeight, w)
		}
		out = append(out, task.KeyWeight{Key: key, Weight: uint16(in[key])})
	}
	return out, nil
}

// ViewRate converts a rate limit to its API message. It returns nil for no limit.
func ViewRate(r task.Rate) *pb.Rate {
	if r.IsZero() {
		return nil
	}
	return &pb.Rate{Tasks: r.Tasks, PerSeconds: message.Seconds(r.Per), Burst: r.Burst}
}

func viewWeights(list []task.KeyWeight) map[string]uint32 {
	if len(list) == 0 {
		return nil
	}
	out := make(map[string]uint32, len(list))
	for _, w := range list {
		out[w.Key] = uint32(w.Weight)
	}
	return out
}

// setQuotas validates and converts a queue's quotas and its dead-letter queue.
func setQuotas(cmd *task.SetQueue, in *pb.QueueSettings) error {
	out := &cmd.Settings
	out.MaxTasks = in.GetMaxTasks()
	out.MaxBytes = in.GetMaxBytes()
	out.DeadLetterQueue = in.GetDeadLetterQueue()
	if out.DeadLetterQueue == "" {
		return nil
	}
	if err := message.CheckQueue("settings.", "dead_letter_queue", out.DeadLetterQueue); err != nil {
		return err
	}
	if out.DeadLetterQueue == cmd.Queue {
		return fault.Invalid("settings.dead_letter_queue must be another queue: leave it empty for dead letters to stay in %q", cmd.Queue)
	}
	return nil
}

// ViewSettings converts a queue's settings to their API message.
func ViewSettings(s *task.QueueSettings) *pb.QueueSettings {
	out := &pb.QueueSettings{
		MaxAttempts: uint32(s.MaxAttempts), MaxWorkerDeaths: uint32(s.MaxWorkerDeaths),
		TimeoutSeconds: message.Seconds(s.Timeout), TtlSeconds: message.Seconds(s.TTL), Backoff: message.ViewBackoff(s.Backoff),
		RetentionSeconds: message.Seconds(s.RetentionAge), RetentionBytes: s.RetentionBytes, RetentionTasks: s.RetentionTasks,
		MaxRunning: s.MaxRunning, Rate: ViewRate(s.Rate), KeyMaxRunning: s.KeyMaxRunning, KeyRate: ViewRate(s.KeyRate),
		FairWeights: viewWeights(s.FairWeights), PriorityAgingSeconds: message.Seconds(s.PriorityAging), StickyWaitSeconds: message.Seconds(s.StickyWait),
		MaxTasks: s.MaxTasks, MaxBytes: s.MaxBytes, DeadLetterQueue: s.DeadLetterQueue,
		DeadLetterRetentionSeconds: message.Seconds(s.DeadLetterRetention), KeepStepValues: s.KeepStepValues,
	}
	// These are absent unless they are on, because programs send the settings back, and an older
	// member refuses the names.
	if s.Fairness == task.FairnessTime {
		out.Fairness = pb.QueueSettings_time.Enum()
	}
	if s.BegunFirst {
		out.BegunFirst = new(true)
	}
	if s.Breaker != task.BreakerOff {
		out.Breaker = breakerModes[s.Breaker].Enum()
	}
	return out
}
