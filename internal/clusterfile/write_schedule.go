package clusterfile

import (
	"bytes"
	"encoding/json"
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/message"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// ScheduleJSON is a schedule in the format of a file. It has the user's settings and no runtime state.
type ScheduleJSON struct {
	Name         string          `json:"name"`
	Spec         json.RawMessage `json:"spec"`
	Task         json.RawMessage `json:"task,omitempty"`
	Workflow     *group          `json:"workflow,omitempty"`
	Batch        *group          `json:"batch,omitempty"`
	Misfire      json.RawMessage `json:"misfire,omitempty"`
	Overlap      string          `json:"overlap,omitempty"`
	HistoryTicks uint32          `json:"history_ticks,omitempty"`
	MaxRuns      uint32          `json:"max_runs,omitempty"`
	MaxFailures  uint32          `json:"max_failures,omitempty"`
	Deadline     float64         `json:"deadline_seconds,omitempty"`
	Paused       bool            `json:"paused,omitempty"`
}

// group is a workflow or batch, in the format of a workflow or batch file.
type group struct {
	Name       string            `json:"name,omitempty"`
	Tasks      []json.RawMessage `json:"tasks"`
	OnSuccess  json.RawMessage   `json:"on_success,omitempty"`
	OnDeath    json.RawMessage   `json:"on_death,omitempty"`
	OnComplete json.RawMessage   `json:"on_complete,omitempty"`
}

// defineGroup converts a scheduled workflow or batch to its file format. It returns nil if there
// are no tasks.
func defineGroup(name string, tasks []*rowlockv1.NewTask, callbacks ...*rowlockv1.NewTask) (*group, error) {
	if len(tasks) == 0 {
		return nil, nil
	}
	g := &group{Name: name, Tasks: make([]json.RawMessage, len(tasks))}
	var err error
	for i, t := range tasks {
		if g.Tasks[i], err = defineTask(t); err != nil {
			return nil, err
		}
	}
	for i, to := range []*json.RawMessage{&g.OnSuccess, &g.OnDeath, &g.OnComplete}[:len(callbacks)] {
		if callbacks[i] != nil {
			if *to, err = defineTask(callbacks[i]); err != nil {
				return nil, err
			}
		}
	}
	return g, nil
}

// DefineSchedule converts a schedule to its file format.
func DefineSchedule(s ScheduleMessage) (ScheduleJSON, error) {
	out := ScheduleJSON{
		Name: s.GetName(), Overlap: s.GetOverlap().String(), HistoryTicks: s.GetHistoryTicks(),
		MaxRuns: s.GetMaxRuns(), MaxFailures: s.GetMaxFailures(), Deadline: s.GetDeadlineSeconds(), Paused: s.GetPaused(),
	}
	options := protojson.MarshalOptions{UseProtoNames: true}
	var err error
	for _, x := range []struct {
		to   *json.RawMessage
		from proto.Message
	}{{&out.Spec, s.GetSpec()}, {&out.Misfire, s.GetMisfire()}} {
		if *x.to, err = options.Marshal(x.from); err != nil {
			return out, err
		}
	}
	if s.GetTask() != nil {
		out.Task, err = defineTask(s.GetTask())
		return out, err
	}
	w := s.GetWorkflow()
	b := s.GetBatch()
	if out.Workflow, err = defineGroup(w.GetName(), w.GetTasks()); err != nil {
		return out, err
	}
	out.Batch, err = defineGroup(b.GetName(), b.GetTasks(), b.GetOnSuccess(), b.GetOnDeath(), b.GetOnComplete())
	return out, err
}

// defineTask converts a task to its file format. A JSON payload is embedded as it is, and any other
// payload is encoded as base64.
func defineTask(t *rowlockv1.NewTask) (json.RawMessage, error) {
	task, _ := proto.Clone(t).(*rowlockv1.NewTask)
	payload := task.GetPayload()
	task.Payload = nil
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(task)
	if err != nil || len(payload) == 0 {
		return text, err
	}
	key := "payload"
	value := json.RawMessage(payload)
	if encodedJSON(payload) { // "payload" would be ambiguous
		key = "payload_json"
	} else if !message.IsPortableJSON(payload) {
		key = "payload_base64"
		if value, err = json.Marshal(payload); err != nil {
			return nil, err
		}
	}
	object := bytes.TrimSuffix(bytes.TrimSpace(text), []byte("}")) // The object is never empty, because it has a queue.
	return fmt.Appendf(nil, "%s,%q:%s}", object, key, value), nil
}
