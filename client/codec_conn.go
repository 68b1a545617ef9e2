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

// This file applies the Codec (codec.go) to the messages of the API. encodeRequest and
// decodeResponse list the messages that carry a program's data; all others pass through unchanged.
// The fields of journals, signals and streams are handled in codec_conn_journal.go.
//
// A codec works on bytes, so a field that is given as a JSON value is serialized first. With the
// bytes, the codec receives a subject: a string that says what the data is, such as "payload:KIND"
// or "result:TASK-ID". Data must be decoded with the subject with which it was encoded. "Plain"
// data is data that has not been encoded.

// codecConn is a connection that encodes the payloads and results in unary requests. It covers the
// whole API, including calls through the generated stubs.
type codecConn struct {
	grpc.ClientConnInterface
	codec Codec

	// decodesResponses makes the connection decode responses too. Data that cannot be decoded is
	// left unchanged, and the error is lost. The Client's methods that read tasks need that error,
	// so they use a connection without decodesResponses, and decode the data themselves
	// (Client.task).
	decodesResponses bool
}

// withCodec returns the pool wrapped in the configured codec. An empty keyring, which is the
// default codec, encodes nothing and needs no wrapper.
//
// The outermost layer, namedConn, compares requests to detect a request ID that is reused for a
// different call. It must see them before they are encoded, because a codec may encode the same
// request differently each time.
func (p *pool) withCodec(decodes bool) grpc.ClientConnInterface {
	if keys, ok := p.config.Codec.(*keyring.Keyring); ok && keys.IsEmpty() {
		return namedConn{p, p}
	}
	encoding := &codecConn{ClientConnInterface: p, codec: p.config.Codec, decodesResponses: decodes}
	return namedConn{encoding, p}
}

// Invoke makes a unary call. It implements grpc.ClientConnInterface.
func (c *codecConn) Invoke(
	ctx context.Context,
	method string,
	args, reply any,
	opts ...grpc.CallOption,
) error {
	args, err := c.encodeRequest(ctx, args)
	if err != nil {
		return err
	}
	if err := c.ClientConnInterface.Invoke(ctx, method, args, reply, opts...); err != nil {
		return err
	}
	if c.decodesResponses && !isAsStored(ctx) {
		c.decodeResponse(ctx, reply)
	}
	return nil
}

// encodeRequest returns an encoded copy of a request. It does not modify the original.
func (c *codecConn) encodeRequest(ctx context.Context, args any) (any, error) {
	switch req := args.(type) {
	case *rowlockv1.EnqueueRequest:
		req = proto.CloneOf(req)
		return req, c.encodeNewTasks(ctx, req.GetTasks()...)
	case *rowlockv1.EnqueueGraphRequest:
		req = proto.CloneOf(req)
		return req, c.encodeNewTasks(ctx, req.GetTasks()...)
	case *rowlockv1.CreateBatchRequest:
		req = proto.CloneOf(req)
		return req, c.encodeNewTasks(ctx, req.GetOnSuccess(), req.GetOnDeath(), req.GetOnComplete())
	case *rowlockv1.PutScheduleRequest:
		req = proto.CloneOf(req)
		return req, errors.Join(
			c.encodeSchedule(ctx, req.GetName(), scheduleTasks(req)),
			c.encodeSchedule(ctx, req.GetName(), scheduleTasks(req.GetSchedule())),
		)
	case *rowlockv1.CorrectTasksRequest:
		req = proto.CloneOf(req)
		return req, c.encodeCorrections(ctx, req.GetCorrections())
	case *rowlockv1.EditTasksRequest:
		req = proto.CloneOf(req)
		return req, c.encodeCorrections(ctx, req.GetCorrections())
	case *rowlockv1.ImportTasksRequest:
		req = proto.CloneOf(req)
		return req, c.encodeImports(ctx, req.GetTasks())
	case *rowlockv1.WriteOutputRequest:
		req = proto.CloneOf(req)
		if err := c.encodeOutputChunks(ctx, req); err != nil {
			return nil, err
		}
		return req, nil
	case *rowlockv1.WriteStreamRequest:
		req = proto.CloneOf(req)
		return req, c.streamWrites(ctx, req.GetWrites())
	case *rowlockv1.SignalTaskRequest:
		req = proto.CloneOf(req)
		return req, c.signal(ctx, req)
	case *rowlockv1.CompleteStepRequest:
		req = proto.CloneOf(req)
		return req, c.stepResult(ctx, req)
	case *rowlockv1.WriteJournalRequest:
		if isAsStored(ctx) {
			break
		}
		req = proto.CloneOf(req)
		return req, c.journalWrites(ctx, req.GetWrites())
	case *rowlockv1.ExchangeRequest:
		req = proto.CloneOf(req)
		return req, c.encodeOutcomes(ctx, req.GetOutcomes())
	case *rowlockv1.CompleteRequest:
		req = proto.CloneOf(req)
		return req, c.encodeResult(ctx, req)
	case *rowlockv1.FailRequest:
		req = proto.CloneOf(req)
		return req, c.encodeFailure(ctx, req.GetFailure())
	}
	return args, nil
}

// encodeOutputChunks encodes each chunk of task output in a request.
func (c *codecConn) encodeOutputChunks(
	ctx context.Context,
	req *rowlockv1.WriteOutputRequest,
) (err error) {
	for _, chunk := range req.GetChunks() {
		subject := OutputSubject(chunk.GetTaskId())
		chunk.Data, err = encodeData(ctx, c.codec, subject, chunk.GetData())
		if err != nil {
			return err
		}
	}
	return nil
}

// encodeResult encodes the result in a request that completes a task.
func (c *codecConn) encodeResult(ctx context.Context, req *rowlockv1.CompleteRequest) (err error) {
	req.Result, err = plainBytes("result", req.GetResult(), req.GetResultJson())
	if err != nil {
		return err
	}
	req.ResultJson = nil
	subject := ResultSubject(req.GetTaskId())
	if req.Result, err = encodeData(ctx, c.codec, subject, req.GetResult()); err != nil {
		return err
	}
	req.ResultTypes, err = encodeData(ctx, c.codec, subject, req.GetResultTypes())
	return err
}

// encodeFailure encodes the detail of a failure, which may be nil.
func (c *codecConn) encodeFailure(ctx context.Context, failure *rowlockv1.Failure) (err error) {
	if failure != nil {
		failure.Detail, err = encodeData(ctx, c.codec, ErrorSubject, failure.GetDetail())
	}
	return err
}

// encodeNewTasks encodes the payloads of new tasks. It skips nil tasks.
func (c *codecConn) encodeNewTasks(ctx context.Context, tasks ...*rowlockv1.NewTask) error {
	for _, task := range tasks {
		if task == nil {
			continue
		}
		if err := serializePayload(task); err != nil {
			return err
		}
		if err := encodePayload(ctx, c.codec, task); err != nil {
			return err
		}
	}
	return nil
}

// encodeOutcomes encodes the results of completed tasks, and the details of failures.
func (c *codecConn) encodeOutcomes(ctx context.Context, outcomes []*rowlockv1.Outcome) error {
	for _, outcome := range outcomes {
		result, err := plainBytes("completed", outcome.GetCompleted(), outcome.GetCompletedJson())
		if err == nil && len(result) > 0 {
			result, err = encodeData(ctx, c.codec, ResultSubject(outcome.GetTaskId()), result)
			outcome.Result = &rowlockv1.Outcome_Completed{Completed: result}
		}
		if err != nil {
			return err
		}
		outcome.ResultTypes, err = encodeData(ctx, c.codec, ResultSubject(outcome.GetTaskId()), outcome.GetResultTypes())
		if err != nil {
			return err
		}
		if err := c.encodeFailure(ctx, outcome.GetFailed()); err != nil {
			return err
		}
	}
	return nil
}

// serializePayload converts a task's PayloadJson to Payload.
func serializePayload(task *rowlockv1.NewTask) (err error) {
	task.Payload, err = plainBytes("payload", task.GetPayload(), task.GetPayloadJson())
	task.PayloadJson = nil
	return err
}

// plainBytes serializes a JSON value as the servers would. Like them, it rejects a request that
// sets both the bytes and the value.
func plainBytes(field string, data []byte, value *structpb.Value) ([]byte, error) {
	if value == nil {
		return data, nil
	}
	if len(data) > 0 {
		return nil, refuse("%s and %s_json are mutually exclusive", field, field)
	}

	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(value.AsInterface()); err != nil {
		return nil, refuse("%s_json is not valid JSON: %v", field, err)
	}
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), nil
}

// placeholders are the strings that the servers expand when a schedule enqueues its task.
var placeholders = [...]string{
	"{{nominal_time}}",
	"{{nominal_unix}}",
	"{{nominal_date}}",
	"{{schedule}}",
}

// scheduleTasks returns all task templates of a schedule in a fixed order, including batch
// callbacks and the tasks of a workflow or batch. Elements may be nil.
func scheduleTasks(schedule interface {
	GetTask() *rowlockv1.NewTask
	GetWorkflow() *rowlockv1.ScheduledWorkflow
	GetBatch() *rowlockv1.ScheduledBatch
}) (tasks []*rowlockv1.NewTask) {
	batch := schedule.GetBatch()
	tasks = append(tasks, schedule.GetTask())
	tasks = append(tasks, batch.GetOnSuccess(), batch.GetOnDeath(), batch.GetOnComplete())
	tasks = append(tasks, schedule.GetWorkflow().GetTasks()...)
	return append(tasks, batch.GetTasks()...)
}

// encodeSchedule encodes the payloads of a schedule's tasks, in place. It refuses a payload whose
// placeholders the servers could no longer expand.
//
// A codec that encrypts with a random nonce produces different bytes each time, so putting an
// unchanged schedule again would look like a change to the servers. To prevent that, a payload that
// the stored schedule already has keeps its stored encoding.
func (c *codecConn) encodeSchedule(
	ctx context.Context,
	name string,
	tasks []*rowlockv1.NewTask,
) error {
	// plain has the original payloads of the tasks that are encoded here.
	plain := make([][]byte, len(tasks))
	encodedAny := false
	for i, task := range tasks {
		if task == nil {
			continue
		}
		if err := serializePayload(task); err != nil {
			return err
		}

		// A payload can be encrypted already, as in the output of 'rowlock schedule export'.
		payload := task.GetPayload()
		if len(payload) == 0 || keyring.KeyID(payload) != "" {
			continue
		}

		if err := encodePayload(ctx, c.codec, task); err != nil {
			return err
		}
		if hidden := c.hiddenPlaceholder(ctx, task, payload); hidden != "" {
			return refuse(
				"the servers cannot expand %s in an encoded payload: remove it. Workers receive the schedule name and tick time in ROWLOCK_SCHEDULE and ROWLOCK_NOMINAL_TIME, or Schedule and NominalAt in Go",
				hidden)
		}
		plain[i] = payload
		encodedAny = true
	}

	if encodedAny {
		c.reuseStoredPayloads(ctx, name, tasks, plain)
	}
	return nil
}

// reuseStoredPayloads gives each task the encoded payload that the stored schedule has in the same
// position, if that has the same kind and encryption key, and decodes to plain[i]. It skips the
// tasks whose plain[i] is nil.
func (c *codecConn) reuseStoredPayloads(
	ctx context.Context,
	name string,
	tasks []*rowlockv1.NewTask,
	plain [][]byte,
) {
	const method = rowlockv1.ScheduleService_GetSchedule_FullMethodName
	req := &rowlockv1.GetScheduleRequest{Name: name}
	var resp rowlockv1.GetScheduleResponse
	if err := c.ClientConnInterface.Invoke(ctx, method, req, &resp); err != nil {
		return // the schedule is new, or the put will report the error
	}

	storedTasks := scheduleTasks(resp.GetSchedule())
	for i, task := range tasks[:min(len(tasks), len(storedTasks))] {
		stored := storedTasks[i]
		if plain[i] == nil || stored.GetKind() != task.GetKind() {
			continue
		}
		if keyring.KeyID(stored.GetPayload()) != keyring.KeyID(task.GetPayload()) {
			continue
		}

		subject := PayloadSubject(task.GetKind())
		decoded, err := decodeData(ctx, c.codec, subject, stored.GetPayload())
		unchanged := err == nil && bytes.Equal(decoded, plain[i])
		if unchanged && c.hiddenPlaceholder(ctx, stored, plain[i]) == "" {
			task.Payload = stored.GetPayload()
		}
	}
}

// hiddenPlaceholder returns a placeholder of the plain payload that the servers cannot expand in
// the task's encoded payload, or "" if there is none.
//
// The servers replace placeholders in the encoded bytes. It is not enough that a placeholder is
// still visible there: if the codec signs the data, for example, the replacement breaks the
// signature. So the function replaces each placeholder with an arbitrary value, and checks that the
// result still decodes to the expected payload.
func (c *codecConn) hiddenPlaceholder(
	ctx context.Context,
	encoded *rowlockv1.NewTask,
	plain []byte,
) string {
	for _, placeholder := range placeholders {
		if !bytes.Contains(plain, []byte(placeholder)) {
			continue
		}

		expand := func(data []byte) []byte {
			return bytes.ReplaceAll(data, []byte(placeholder), []byte("0"))
		}
		subject := PayloadSubject(encoded.GetKind())
		got, err := c.codec.Decode(ctx, subject, expand(encoded.GetPayload()))
		if err != nil || !bytes.Equal(got, expand(plain)) {
			return placeholder
		}
	}
	return ""
}

// encodeCorrections encodes the new payloads of existing tasks. The subject of a payload contains
// the task's kind, which a correction does not include, so each task is fetched from the servers.
func (c *codecConn) encodeCorrections(
	ctx context.Context,
	corrections []*rowlockv1.Correction,
) error {
	for _, correction := range corrections {
		plain, err := plainBytes("payload", correction.GetPayload(), correction.GetPayloadJson())
		if err != nil {
			return err
		}
		correction.Payload = plain
		correction.PayloadJson = nil
		if len(plain) == 0 {
			continue
		}

		// A missing task is not an error here, because the servers refuse its correction.
		const method = rowlockv1.TaskService_GetTask_FullMethodName
		req := &rowlockv1.GetTaskRequest{Id: correction.GetId(), OmitPayload: true}
		var resp rowlockv1.GetTaskResponse
		err = c.ClientConnInterface.Invoke(ctx, method, req, &resp)
		if err != nil && !errors.Is(err, ErrNotFound) {
			return fmt.Errorf("looking up the kind of task %s: %w", correction.GetId(), err)
		}

		correction.Payload, err = encodeData(ctx, c.codec, subjectOf(resp.GetTask()), plain)
		if err != nil {
			return err
		}
	}
	return nil
}

// encodeImports encodes the payloads, results, error details and journal values of imported tasks.
// It checks each field first, so that nothing is encoded twice: an export may contain the data as it
// was stored, or as a client has decoded it.
func (c *codecConn) encodeImports(ctx context.Context, tasks []*rowlockv1.Task) error {
	type field struct {
		subject string
		data    *[]byte
	}

	for _, task := range tasks {
		var fields []field
		for _, entry := range task.GetJournal().GetEntries() {
			if usesCodec(entry) {
				fields = append(fields, field{EntrySubject(entry), &entry.Value})
				fields = append(fields, field{EntrySubject(entry), &entry.ValueTypes})
				fields = append(fields, field{EntrySubject(entry), &entry.ErrorDetail})
			}
		}
		for _, failure := range task.GetErrors() {
			fields = append(fields, field{ErrorSubject, &failure.Detail})
		}
		fields = append(fields, field{subjectOf(task), &task.Payload})
		fields = append(fields, field{ResultSubject(task.GetId()), &task.Result})
		fields = append(fields, field{ResultSubject(task.GetId()), &task.ResultTypes})

		for _, f := range fields {
			if len(*f.data) == 0 {
				continue
			}
			encoded, err := isEncoded(ctx, c.codec, f.subject, *f.data)
			if err == nil && !encoded {
				*f.data, err = encodeData(ctx, c.codec, f.subject, *f.data)
			}
			if err != nil {
				return fmt.Errorf("task %s: %w", task.GetId(), err)
			}
		}
		if err := encryptTypes(ctx, c.codec, task.GetPayload(), task.GetLabels()); err != nil {
			return fmt.Errorf("task %s: %w", task.GetId(), err)
		}
	}
	return nil
}

// decodeResponse decodes the payloads, results and journal values in a response, in place. It and
// the functions below ignore errors, because decodeData then returns the data unchanged.
func (c *codecConn) decodeResponse(ctx context.Context, reply any) {
	switch resp := reply.(type) {
	case *rowlockv1.GetTaskResponse:
		c.decodeTasks(ctx, resp.GetTask())
	case *rowlockv1.ListTasksResponse:
		c.decodeTasks(ctx, resp.GetTasks()...)
	case *rowlockv1.SearchTasksResponse:
		c.decodeTasks(ctx, resp.GetTasks()...)
	case *rowlockv1.ExplainTaskResponse:
		c.decodeTasks(ctx, resp.GetTask())
	case *rowlockv1.WaitTaskResponse:
		c.decodeTasks(ctx, resp.GetTask())
		c.entries(ctx, resp.GetCheckpoint())
	case *rowlockv1.PollTasksResponse:
		for _, status := range resp.GetStatuses() {
			c.decodeResponse(ctx, status.GetResponse())
		}
	case *rowlockv1.GetWorkerResponse:
		c.decodeTasks(ctx, resp.GetTasks()...)
	case *rowlockv1.GetWorkflowResponse:
		c.decodeTasks(ctx, resp.GetTasks()...)
	case *rowlockv1.CountOperationResponse:
		c.decodeTasks(ctx, resp.GetExamples()...)
	case *rowlockv1.GetOutputResponse:
		for _, chunk := range resp.GetChunks() {
			subject := OutputSubject(chunk.GetTaskId())
			chunk.Data, _ = decodeData(ctx, c.codec, subject, chunk.GetData())
		}
	case *rowlockv1.ReadStreamResponse:
		for _, event := range resp.GetEvents() {
			subject := OutputSubject(resp.GetTaskId())
			event.Data, _ = decodeData(ctx, c.codec, subject, event.GetData())
			c.entries(ctx, event.GetEntry())
		}
	case *rowlockv1.ListStepsResponse:
		c.entries(ctx, resp.GetJournal().GetEntries()...)
	case *rowlockv1.ReadJournalResponse:
		c.entries(ctx, resp.GetJournal().GetEntries()...)
	case *rowlockv1.RetryFromStepResponse:
		c.entries(ctx, resp.GetRemoved()...)
	case *rowlockv1.WriteJournalResponse:
		for _, result := range resp.GetResults() {
			c.entries(ctx, result.GetEntry())
			c.entries(ctx, result.GetCandidates()...)
		}
	case *rowlockv1.LeaseResponse:
		c.decodeLeasedTasks(ctx, resp.GetTasks())
	case *rowlockv1.ExchangeResponse:
		c.decodeLeasedTasks(ctx, resp.GetTasks())
	case *rowlockv1.PutScheduleResponse:
		c.decodeSchedules(ctx, resp.GetSchedule())
	case *rowlockv1.GetScheduleResponse:
		c.decodeSchedules(ctx, resp.GetSchedule())
	case *rowlockv1.ListSchedulesResponse:
		c.decodeSchedules(ctx, resp.GetSchedules()...)
	}
}

// decodeTasks decodes the payloads, results, errors and journals of tasks. It skips nil tasks.
func (c *codecConn) decodeTasks(ctx context.Context, tasks ...*rowlockv1.Task) {
	for _, task := range tasks {
		if task != nil {
			task.Payload, _ = decodeData(ctx, c.codec, subjectOf(task), task.GetPayload())
			task.Result, _ = decodeData(ctx, c.codec, ResultSubject(task.GetId()), task.GetResult())
			task.ResultTypes, _ = decodeData(ctx, c.codec, ResultSubject(task.GetId()), task.GetResultTypes())
			for _, failure := range task.GetErrors() {
				failure.Detail, _ = decodeData(ctx, c.codec, ErrorSubject, failure.GetDetail())
			}
			c.entries(ctx, task.GetJournal().GetEntries()...)
		}
	}
}

// decodeLeasedTasks decodes the payloads and journals of leased tasks, and the results of their
// parents.
func (c *codecConn) decodeLeasedTasks(ctx context.Context, tasks []*rowlockv1.LeasedTask) {
	for _, task := range tasks {
		subject := PayloadSubject(task.GetKind())
		task.Payload, _ = decodeData(ctx, c.codec, subject, task.GetPayload())
		c.entries(ctx, task.GetJournal().GetEntries()...)

		for _, parent := range task.GetRelated().GetParents() {
			subject := ResultSubject(parent.GetTaskId())
			parent.Result, _ = decodeData(ctx, c.codec, subject, parent.GetResult())
			parent.ResultTypes, _ = decodeData(ctx, c.codec, subject, parent.GetResultTypes())
		}
	}
}

// decodeSchedules decodes the payloads of the tasks that schedules enqueue.
func (c *codecConn) decodeSchedules(ctx context.Context, schedules ...*rowlockv1.Schedule) {
	for _, schedule := range schedules {
		for _, task := range scheduleTasks(schedule) {
			if task == nil {
				continue
			}
			subject := PayloadSubject(task.GetKind())
			task.Payload, _ = decodeData(ctx, c.codec, subject, task.GetPayload())
		}
	}
}
