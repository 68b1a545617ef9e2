package httpapi

import (
	"encoding/base64"
	"encoding/json"
	"strconv"
	"time"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// marshalExchange encodes the response that carries every task of an HTTP worker. protojson would take over a third of the server's CPU
// time per task, so it is used only for the rare parts. TestExchangeJSON keeps the two encodings equal.
func (m *marshaler) marshalExchange(r *pb.ExchangeResponse) ([]byte, error) {
	size := 128 + 24*len(r.GetAcked())
	for _, t := range r.GetTasks() {
		size += 384 + base64.StdEncoding.EncodedLen(len(t.GetPayload()))
	}
	e := jsonWriter{marshaler: m, b: make([]byte, 0, size)}
	e.raw(`{"acked":[`)
	for i, token := range r.GetAcked() {
		e.separate(i)
		e.token("", token)
	}
	e.raw(`],"refused":[`)
	for i, refusal := range r.GetRefused() {
		e.separate(i)
		e.message("", refusal)
	}
	e.raw(`],"tasks":[`)
	for i, t := range r.GetTasks() {
		e.separate(i)
		e.task(t)
	}
	e.bool(`],"drain":`, r.GetDrain())
	if r.Replayed != nil {
		e.bool(`,"replayed":`, r.GetReplayed())
	}
	e.raw("}")
	return e.b, e.err
}

// jsonWriter appends values, each after a literal prefix. It keeps the first error.
type jsonWriter struct {
	marshaler *marshaler
	b         []byte
	err       error
}

func (e *jsonWriter) task(t *pb.LeasedTask) {
	e.string(`{"id":`, t.GetId())
	e.token(`,"token":`, t.GetToken())
	e.string(`,"queue":`, t.GetQueue())
	e.string(`,"kind":`, t.GetKind())
	e.raw(`,"payload":"`)
	e.b = base64.StdEncoding.AppendEncode(e.b, t.GetPayload())
	e.uint(`","attempt":`, t.GetAttempt())
	e.uint(`,"max_attempts":`, t.GetMaxAttempts())
	e.uint(`,"priority":`, t.GetPriority())
	e.raw(`,"timeout_seconds":`)
	e.b = strconv.AppendFloat(e.b, t.GetTimeoutSeconds(), 'f', -1, 64)
	if at := t.GetEnqueuedAt(); at != nil {
		e.time(`,"enqueued_at":`, at.AsTime())
	}
	e.raw(`,"labels":{`)
	i := 0
	for key, value := range t.GetLabels() {
		e.separate(i)
		e.string("", key)
		e.string(":", value)
		i++
	}
	e.string(`},"trace_context":`, t.GetTraceContext())
	e.string(`,"fair_key":`, t.GetFairKey())
	e.uint(`,"worker_deaths":`, t.GetWorkerDeaths())
	if t.GetRelated() != nil {
		e.message(`,"related":`, t.GetRelated())
	}
	e.bool(`,"redelivered":`, t.GetRedelivered())
	if t.GetJournal() != nil {
		e.message(`,"journal":`, t.GetJournal())
	}
	e.uint(`,"feature_level":`, t.GetFeatureLevel())
	e.string(`,"key_prefix":`, t.GetKeyPrefix())
	e.bool(`,"cancel_requested":`, t.GetCancelRequested())
	e.raw(`,"pause_seconds":`)
	e.b = strconv.AppendFloat(e.b, t.GetPauseSeconds(), 'f', -1, 64)
	if t.AttemptBaseline != nil {
		e.uint(`,"attempt_baseline":`, t.GetAttemptBaseline())
	}
	if t.GetBackoff() != nil {
		e.message(`,"backoff":`, t.GetBackoff())
	}
	e.raw("}")
}

func (e *jsonWriter) raw(text string) { e.b = append(e.b, text...) }

func (e *jsonWriter) separate(index int) {
	if index > 0 {
		e.raw(",")
	}
}

func (e *jsonWriter) bool(prefix string, v bool) { e.b = strconv.AppendBool(append(e.b, prefix...), v) }

func (e *jsonWriter) uint(prefix string, v uint32) {
	e.b = strconv.AppendUint(append(e.b, prefix...), uint64(v), 10)
}

func (e *jsonWriter) token(prefix string, v uint64) {
	e.raw(prefix)
	e.b = append(strconv.AppendUint(append(e.b, '"'), v, 10), '"')
}

// time writes 0, 3, 6 or 9 fractional digits, as protojson does.
func (e *jsonWriter) time(prefix string, t time.Time) {
	e.raw(prefix)
	e.b = t.AppendFormat(append(e.b, '"'), time.RFC3339Nano)
	e.b = e.b[:len(e.b)-len("Z")]
	digits := 9
	for n := t.Nanosecond(); digits > 0 && n%10 == 0; n /= 10 {
		digits--
	}
	e.raw("00"[:(3-digits%3)%3])
	e.raw(`Z"`)
}

func (e *jsonWriter) string(prefix, v string) {
	for i := range len(v) {
		if c := v[i]; c < ' ' || c == '"' || c == '\\' {
			text, err := json.Marshal(v)
			e.encoded(prefix, text, err)
			return
		}
	}
	e.raw(prefix)
	e.b = append(append(append(e.b, '"'), v...), '"')
}

func (e *jsonWriter) message(prefix string, v any) {
	text, err := e.marshaler.JSONPb.Marshal(v)
	e.encoded(prefix, text, err)
}

func (e *jsonWriter) encoded(prefix string, text []byte, err error) {
	if e.err == nil {
		e.err = err
	}
	e.raw(prefix)
	e.b = append(e.b, text...)
}
