package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// codecConn is a connection that encodes the payloads and results in unary requests. It covers the
// whole API, including calls through the generated stubs.
type codecConn struct {
	grpc.ClientConnInterface
	codec Codec
	// decodes enables decoding of responses. Data that cannot be decoded is left unchanged. Client's
	// own methods use Client.task instead, which also reports the error.
	decodes bool
}

// withCodec returns the pool wrapped in the configured codec. Calls are compared before the codec,
// whose output may be random.
func (p *pool) withCodec(decodes bool) grpc.ClientConnInterface {
	if empty, ok := p.config.Codec.(*keyring.Keyring); ok && empty.IsEmpty() {
		return namedConn{p, p}
	}
	return namedConn{&codecConn{ClientConnInterface: p, codec: p.config.Codec, decodes: decodes}, p}
}

// Invoke makes a unary call. It implements grpc.ClientConnInterface.
func (c *codecConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	args, err := c.encodeRequest(ctx, args)
	if err != nil {
		return err
	}
	if err := c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...); err != nil {
		return err
	}
	if c.decodes && !isAsStored(ctx) {
		c.decodeResponse(ctx, reply)
	}
	return nil
}

// encodeRequest returns an encoded copy of a request. It does not modify the original.
func (c *codecConn) encodeRequest(ctx context.Context, args any) (any, error) {
	switch r := args.(type) {
	case *rowlockv1.EnqueueRequest:
		r = proto.CloneOf(r)
		return r, c.newTasks(ctx, r.GetTasks()...)
	case *rowlockv1.EnqueueGraphRequest:
		r = proto.CloneOf(r)
		return r, c.newTasks(ctx, r.GetTasks()...)
	case *rowlockv1.CreateBatchRequest:
		r = proto.CloneOf(r)
		return r, c.newTasks(ctx, r.GetOnSuccess(), r.GetOnDeath(), r.GetOnComplete())
	case *rowlockv1.PutScheduleRequest:
		r = proto.CloneOf(r)
		return r, errors.Join(c.schedule(ctx, r.GetName(), scheduleTasks(r)), c.schedule(ctx, r.GetName(), scheduleTasks(r.GetSchedule())))
	case *rowlockv1.CorrectTasksRequest:
		r = proto.CloneOf(r)
		return r, c.corrections(ctx, r.GetCorrections())
	case *rowlockv1.EditTasksRequest:
		r = proto.CloneOf(r)
		return r, c.corrections(ctx, r.GetCorrections())
	case *rowlockv1.ImportTasksRequest:
		r = proto.CloneOf(r)
		return r, c.imports(ctx, r.GetTasks())
	case *rowlockv1.WriteOutputRequest:
		r = proto.CloneOf(r)
		for _, chunk := range r.GetChunks() {
			var err error
			if chunk.Data, err = encodeData(ctx, c.codec, OutputSubject(chunk.GetTaskId()), chunk.GetData()); err != nil {
				return nil, err
			}
		}
		return r, nil
	case *rowlockv1.WriteStreamRequest:
		r = proto.CloneOf(r)
		return r, c.streamWrites(ctx, r.GetWrites())
	case *rowlockv1.SignalTaskRequest:
		r = proto.CloneOf(r)
		return r, c.signal(ctx, r)
	case *rowlockv1.CompleteStepRequest:
		r = proto.CloneOf(r)
		return r, c.stepResult(ctx, r)
	case *rowlockv1.WriteJournalRequest:
		if isAsStored(ctx) {
			break
		}
		r = proto.CloneOf(r)
		return r, c.journalWrites(ctx, r.GetWrites())
	case *rowlockv1.ExchangeRequest:
		r = proto.CloneOf(r)
		return r, c.outcomes(ctx, r.GetOutcomes())
	case *rowlockv1.CompleteRequest:
		r = proto.CloneOf(r)
		var err error
		if r.Result, err = plainBytes("result", r.GetResult(), r.GetResultJson()); err != nil {
			return r, err
		}
		r.ResultJson = nil
		r.Result, err = encodeData(ctx, c.codec, ResultSubject(r.GetTaskId()), r.GetResult())
		return r, err
	}
	return args, nil
}

func (c *codecConn) newTasks(ctx context.Context, tasks ...*rowlockv1.NewTask) error {
	for _, t := range tasks {
		if t == nil {
			continue
		}
		if err := plainPayload(t); err != nil {
			return err
		}
		if err := encodePayload(ctx, c.codec, t); err != nil {
			return err
		}
	}
	return nil
}

// outcomes encodes the results of completed tasks.
func (c *codecConn) outcomes(ctx context.Context, list []*rowlockv1.Outcome) error {
	for _, o := range list {
		result, err := plainBytes("completed", o.GetCompleted(), o.GetCompletedJson())
		if err == nil && len(result) > 0 {
			result, err = encodeData(ctx, c.codec, ResultSubject(o.GetTaskId()), result)
			o.Result = &rowlockv1.Outcome_Completed{Completed: result}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// plainPayload converts a task's PayloadJson to Payload.
func plainPayload(t *rowlockv1.NewTask) (err error) {
	t.Payload, err = plainBytes("payload", t.GetPayload(), t.GetPayloadJson())
	t.PayloadJson = nil
	return err
}

// plainBytes serializes a JSON value as the servers would. Like them, it rejects a request that
// sets both the bytes and the value.
func plainBytes(field string, data []byte, v *structpb.Value) ([]byte, error) {
	if v == nil {
		return data, nil
	}
	if len(data) > 0 {
		return nil, refuse("%s and %s_json are mutually exclusive", field, field)
	}
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v.AsInterface()); err != nil {
		return nil, refuse("%s_json is not valid JSON: %v", field, err)
	}
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), nil
}

// placeholders are the strings that the servers expand when a schedule enqueues its task.
var placeholders = [...]string{"{{nominal_time}}", "{{nominal_unix}}", "{{nominal_date}}", "{{schedule}}"}

// scheduleTasks returns all task templates of a schedule in a fixed order, including batch
// callbacks and the tasks of a workflow or batch. Elements may be nil.
func scheduleTasks(s interface {
	GetTask() *rowlockv1.NewTask
	GetWorkflow() *rowlockv1.ScheduledWorkflow
	GetBatch() *rowlockv1.ScheduledBatch
}) (tasks []*rowlockv1.NewTask) {
	b := s.GetBatch()
	tasks = append(tasks, s.GetTask(), b.GetOnSuccess(), b.GetOnDeath(), b.GetOnComplete())
	return append(append(tasks, s.GetWorkflow().GetTasks()...), b.GetTasks()...)
}

// schedule encodes the payloads of a schedule's tasks. If the stored schedule has the same payload,
// its encoding is reused. Otherwise a random nonce would make an identical put look like a change.
func (c *codecConn) schedule(ctx context.Context, name string, tasks []*rowlockv1.NewTask) error {
	plain := make([][]byte, len(tasks)) // the original payloads, for the tasks that are encoded here
	some := false
	for i, t := range tasks {
		if t == nil {
			continue
		}
		if err := plainPayload(t); err != nil {
			return err
		}
		if len(t.GetPayload()) == 0 || keyring.KeyID(t.GetPayload()) != "" { // already encrypted, as in 'rowlock schedule export'
			continue
		}
		payload := t.GetPayload()
		if err := encodePayload(ctx, c.codec, t); err != nil {
			return err
		}
		if p := c.hiddenPlaceholder(ctx, t, payload); p != "" {
			return refuse("the servers cannot expand %s in an encoded payload: remove it. "+
				"Workers receive the schedule name and tick time in ROWLOCK_SCHEDULE and ROWLOCK_NOMINAL_TIME, "+
				"or Schedule and NominalAt in Go", p)
		}
		plain[i], some = payload, true
	}
	if !some {
		return nil
	}
	var there rowlockv1.GetScheduleResponse
	err := c.ClientConnInterface.Invoke(ctx, rowlockv1.ScheduleService_GetSchedule_FullMethodName, &rowlockv1.GetScheduleRequest{Name: name}, &there)
	if err != nil { // the schedule is new, or the put will report the error
		return nil //nolint:nilerr // the lookup is optional
	}
	old := scheduleTasks(there.GetSchedule())
	for i, t := range tasks[:min(len(tasks), len(old))] {
		if plain[i] == nil || old[i].GetKind() != t.GetKind() || keyring.KeyID(old[i].GetPayload()) != keyring.KeyID(t.GetPayload()) {
			continue
		}
		same, err := decodeData(ctx, c.codec, PayloadSubject(t.GetKind()), old[i].GetPayload())
		if err == nil && bytes.Equal(same, plain[i]) && c.hiddenPlaceholder(ctx, old[i], plain[i]) == "" {
			t.Payload = old[i].GetPayload()
		}
	}
	return nil
}

// hiddenPlaceholder returns a placeholder of plain that the servers cannot expand in the encoded
// task, or "". It tries the expansion, because a placeholder may stay visible in data that must not
// change, such as signed data.
func (c *codecConn) hiddenPlaceholder(ctx context.Context, encoded *rowlockv1.NewTask, plain []byte) string {
	for _, p := range placeholders {
		if !bytes.Contains(plain, []byte(p)) {
			continue
		}
		expand := func(data []byte) []byte { return bytes.ReplaceAll(data, []byte(p), []byte("0")) }
		got, err := c.codec.Decode(ctx, PayloadSubject(encoded.GetKind()), expand(encoded.GetPayload()))
		if err != nil || !bytes.Equal(got, expand(plain)) {
			return p
		}
	}
	return ""
}

// corrections encodes the new payloads of existing tasks. It looks up each task, because the codec
// subject contains its kind.
func (c *codecConn) corrections(ctx context.Context, list []*rowlockv1.Correction) error {
	for _, x := range list {
		plain, err := plainBytes("payload", x.GetPayload(), x.GetPayloadJson())
		if err != nil {
			return err
		}
		x.Payload, x.PayloadJson = plain, nil
		if len(x.GetPayload()) == 0 {
			continue
		}
		var there rowlockv1.GetTaskResponse
		ask := &rowlockv1.GetTaskRequest{Id: x.GetId(), OmitPayload: true}
		if err := c.ClientConnInterface.Invoke(ctx, rowlockv1.TaskService_GetTask_FullMethodName, ask, &there); err != nil && !errors.Is(err, ErrNotFound) {
			return fmt.Errorf("looking up the kind of task %s: %w", x.GetId(), err)
		}
		// If the task does not exist, the servers refuse the correction.
		if x.Payload, err = encodeData(ctx, c.codec, subjectOf(there.GetTask()), x.GetPayload()); err != nil {
			return err
		}
	}
	return nil
}

// imports encodes the data that is not encoded yet. A task may come from an export of the stored
// data, or from a client that decoded it.
func (c *codecConn) imports(ctx context.Context, tasks []*rowlockv1.Task) error {
	type field struct {
		subject string
		data    *[]byte
	}
	for _, t := range tasks {
		var fields []field
		for _, e := range t.GetJournal().GetEntries() {
			if usesCodec(e) {
				fields = append(fields, field{EntrySubject(e), &e.Value}, field{EntrySubject(e), &e.ErrorDetail})
			}
		}
		fields = append(fields, field{subjectOf(t), &t.Payload}, field{ResultSubject(t.GetId()), &t.Result})
		for _, x := range fields {
			if len(*x.data) == 0 {
				continue
			}
			encoded, err := isEncoded(ctx, c.codec, x.subject, *x.data)
			if err == nil && !encoded {
				*x.data, err = encodeData(ctx, c.codec, x.subject, *x.data)
			}
			if err != nil {
				return fmt.Errorf("task %s: %w", t.GetId(), err)
			}
		}
	}
	return nil
}

// decodeResponse decodes the payloads, results and journal values in a response, in place.
func (c *codecConn) decodeResponse(ctx context.Context, reply any) {
	switch r := reply.(type) {
	case *rowlockv1.GetTaskResponse:
		c.tasks(ctx, r.GetTask())
	case *rowlockv1.ListTasksResponse:
		c.tasks(ctx, r.GetTasks()...)
	case *rowlockv1.SearchTasksResponse:
		c.tasks(ctx, r.GetTasks()...)
	case *rowlockv1.ExplainTaskResponse:
		c.tasks(ctx, r.GetTask())
	case *rowlockv1.WaitTaskResponse:
		c.tasks(ctx, r.GetTask())
		c.entries(ctx, r.GetCheckpoint())
	case *rowlockv1.GetWorkerResponse:
		c.tasks(ctx, r.GetTasks()...)
	case *rowlockv1.GetWorkflowResponse:
		c.tasks(ctx, r.GetTasks()...)
	case *rowlockv1.CountOperationResponse:
		c.tasks(ctx, r.GetExamples()...)
	case *rowlockv1.GetOutputResponse:
		for _, chunk := range r.GetChunks() {
			chunk.Data, _ = decodeData(ctx, c.codec, OutputSubject(chunk.GetTaskId()), chunk.GetData())
		}
	case *rowlockv1.ReadStreamResponse:
		for _, e := range r.GetEvents() {
			e.Data, _ = decodeData(ctx, c.codec, OutputSubject(r.GetTaskId()), e.GetData())
			c.entries(ctx, e.GetEntry())
		}
	case *rowlockv1.ListStepsResponse:
		c.entries(ctx, r.GetJournal().GetEntries()...)
	case *rowlockv1.ReadJournalResponse:
		c.entries(ctx, r.GetJournal().GetEntries()...)
	case *rowlockv1.RetryFromStepResponse:
		c.entries(ctx, r.GetRemoved()...)
	case *rowlockv1.WriteJournalResponse:
		for _, result := range r.GetResults() {
			c.entries(ctx, result.GetEntry())
			c.entries(ctx, result.GetCandidates()...)
		}
	case *rowlockv1.LeaseResponse:
		c.leased(ctx, r.GetTasks())
	case *rowlockv1.ExchangeResponse:
		c.leased(ctx, r.GetTasks())
	case *rowlockv1.PutScheduleResponse:
		c.templates(ctx, r.GetSchedule())
	case *rowlockv1.GetScheduleResponse:
		c.templates(ctx, r.GetSchedule())
	case *rowlockv1.ListSchedulesResponse:
		c.templates(ctx, r.GetSchedules()...)
	}
}

func (c *codecConn) tasks(ctx context.Context, tasks ...*rowlockv1.Task) {
	for _, t := range tasks {
		if t != nil {
			t.Payload, _ = decodeData(ctx, c.codec, subjectOf(t), t.GetPayload())
			t.Result, _ = decodeData(ctx, c.codec, ResultSubject(t.GetId()), t.GetResult())
			c.entries(ctx, t.GetJournal().GetEntries()...)
		}
	}
}

func (c *codecConn) leased(ctx context.Context, tasks []*rowlockv1.LeasedTask) {
	for _, t := range tasks {
		t.Payload, _ = decodeData(ctx, c.codec, PayloadSubject(t.GetKind()), t.GetPayload())
		c.entries(ctx, t.GetJournal().GetEntries()...)
		for _, p := range t.GetRelated().GetParents() {
			p.Result, _ = decodeData(ctx, c.codec, ResultSubject(p.GetTaskId()), p.GetResult())
		}
	}
}

func (c *codecConn) templates(ctx context.Context, schedules ...*rowlockv1.Schedule) {
	for _, s := range schedules {
		for _, t := range scheduleTasks(s) {
			if t == nil {
				continue
			}
			t.Payload, _ = decodeData(ctx, c.codec, PayloadSubject(t.GetKind()), t.GetPayload())
		}
	}
}
