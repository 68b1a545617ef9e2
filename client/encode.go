package client

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// Each call encodes its own tasks before they join a shared batch. An encoding error therefore
// affects only that caller, and the client never reads the caller's data later.

// tasksField is the field number of EnqueueRequest.tasks. Concatenated encoded fields form a valid
// message, so tasks can be encoded separately.
const tasksField protowire.Number = 1

// encoded is a task encoded as a field of an EnqueueRequest. It is nil if its caller has withdrawn
// it.
type encoded []byte

// encodeOne builds and encodes a task.
func (c *Client) encodeOne(ctx context.Context, args Args, options []Option) (encoded, error) {
	var t rowlockv1.NewTask
	if err := buildInto(&t, args, options); err != nil {
		return nil, err
	}
	if err := c.prepare(ctx, &t); err != nil {
		return nil, err
	}
	_, e, err := encode(nil, 0, &t)
	return e, err
}

// encodeAll builds and encodes the tasks of one call. It also returns their digest if the call has
// a request ID.
func (c *Client) encodeAll(ctx context.Context, tasks []NewTask) (_ []encoded, digest callDigest, _ error) {
	list := make([]encoded, len(tasks))
	named := givenID(ctx) != ""
	size := arena
	if len(tasks) == 1 {
		size = 0
	}
	var buf []byte
	var built rowlockv1.NewTask
	for i := range tasks {
		built.Reset()
		err := buildInto(&built, tasks[i].Args, tasks[i].Options)
		if named {
			next := digestOf(&rowlockv1.EnqueueRequest{Tasks: []*rowlockv1.NewTask{proto.CloneOf(&built)}})
			digest = sha256.Sum256(append(digest[:], next[:]...))
		}
		if err == nil {
			err = c.prepare(ctx, &built)
		}
		if err == nil {
			buf, list[i], err = encode(buf, size, &built)
		}
		if err != nil {
			return nil, digest, fmt.Errorf("task %d: %w", i, err)
		}
	}
	return list, digest, nil
}

// prepare completes a task for sending.
func (c *Client) prepare(ctx context.Context, t *rowlockv1.NewTask) error {
	setAddedBy(ctx, t)
	return encodePayload(ctx, c.config.Codec, t)
}

// arena is the size of the buffers that the tasks of one call share.
const arena = 64 << 10

// encode appends a task to buf, or to a new buffer of at least size bytes if it does not fit. It
// returns the buffer and the encoded task, which is the buffer's suffix.
func encode(buf []byte, size int, t *rowlockv1.NewTask) ([]byte, encoded, error) {
	n := proto.Size(t)
	if n > maxTaskBytes {
		return buf, nil, tooLarge(n)
	}
	if need := protowire.SizeTag(tasksField) + protowire.SizeBytes(n); cap(buf)-len(buf) < need {
		buf = make([]byte, 0, max(need, size))
	}
	begin := len(buf)
	buf = protowire.AppendVarint(protowire.AppendTag(buf, tasksField, protowire.BytesType), uint64(n))
	buf, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(buf, t)
	if err != nil {
		return nil, nil, withOptionNames(cmp.Or(checkText(t), refuse("%v", err)))
	}
	return buf, buf[begin:len(buf):len(buf)], nil
}

// refuse returns an ErrInvalid error for a request that the client rejects without sending it.
func refuse(format string, args ...any) error {
	return &Error{Code: codes.InvalidArgument, Reason: "invalid", Message: fmt.Sprintf(format, args...)}
}

// setTasks sets the tasks of a request and returns their size. Normally they are attached as
// unknown fields, which avoids encoding them again. If shown is true, they are decoded into
// r.Tasks, so that the program's interceptors can see them.
func setTasks(r *rowlockv1.EnqueueRequest, tasks []encoded, shown bool) int {
	var all []byte
	if len(tasks) == 1 {
		all = tasks[0]
	} else {
		all = slices.Concat(tasks...)
	}
	if !shown {
		r.ProtoReflect().SetUnknown(all)
		return len(all)
	}
	r.Tasks = nil
	if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(all, r); err != nil {
		panic(fmt.Sprintf("client: a task that was encoded here doesn't decode: %v", err))
	}
	return len(all)
}

// checkText rejects a message with a string that is not valid UTF-8, which protobuf cannot encode.
func checkText(m proto.Message) error {
	// For many tasks, a trial encoding is much faster than the search that names the field.
	enqueue, _ := m.(*rowlockv1.EnqueueRequest)
	poll, _ := m.(*rowlockv1.PollTasksRequest)
	if len(enqueue.GetTasks()) > 1 || len(poll.GetWaits()) > 1 {
		if _, err := proto.Marshal(m); err == nil {
			return nil
		}
	}
	if field := fields.OddText(m); field != "" {
		return refuse("%s isn't valid UTF-8: only payloads and results can contain binary data", field)
	}
	return nil
}
