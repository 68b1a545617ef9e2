package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/input/fields"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// A task is encoded by the call that enqueues it, before it joins those of others: what can't be sent is refused to its own
// caller, and nothing that the caller still has is looked at later.

// tasksField is the number of EnqueueRequest.tasks. An encoded message is as good as its fields one after the other, in any order.
const tasksField protowire.Number = 1

// encoded is a task as it is part of an EnqueueRequest; nil: its caller went away.
type encoded []byte

// encodeOne makes and encodes a task.
func encodeOne(ctx context.Context, codec Codec, args Args, options []Option) (encoded, error) {
	var t rowlockv1.NewTask
	if err := buildInto(&t, args, options); err != nil {
		return nil, err
	}
	setAddedBy(ctx, &t)
	if err := encodePayload(ctx, codec, &t); err != nil {
		return nil, err
	}
	_, e, err := encode(nil, 0, &t)
	return e, err
}

// encodeAll makes and encodes the tasks of one call.
func encodeAll(ctx context.Context, codec Codec, tasks []NewTask) ([]encoded, error) {
	list := make([]encoded, len(tasks))
	var buf []byte
	var built rowlockv1.NewTask
	for i := range tasks {
		built.Reset()
		err := buildInto(&built, tasks[i].Args, tasks[i].Options)
		if err == nil {
			setAddedBy(ctx, &built)
			err = encodePayload(ctx, codec, &built)
		}
		if err == nil {
			buf, list[i], err = encode(buf, arena, &built)
		}
		if err != nil {
			return nil, fmt.Errorf("task %d: %w", i, err)
		}
	}
	return list, nil
}

// arena is how much memory the tasks of one call share.
const arena = 64 << 10

// encode adds a task to a buffer, or begins another of at least the size where it hasn't room. It returns the buffer and the task, which is
// its end.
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
		return nil, nil, inOptions(cmp.Or(checkText(t), refuse("%v", err)))
	}
	return buf, buf[begin:len(buf):len(buf)], nil
}

func tooLarge(n int) error {
	return refuse("a task of %d bytes is too large for a request", n)
}

// refuse is the refusal of what is wrong in itself, before anything is sent.
func refuse(format string, args ...any) error {
	return &Error{Code: codes.InvalidArgument, Reason: "invalid", Message: fmt.Sprintf(format, args...)}
}

// put makes the encoded tasks those of a request. They stay as they are where nobody looks at them on their way; shown, they are its Tasks,
// for a program's interceptors. It returns their size.
func put(r *rowlockv1.EnqueueRequest, tasks []encoded, shown bool) int {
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

// checkText refuses a message that can't be sent as it has a text which isn't UTF-8.
func checkText(m proto.Message) error {
	if field := fields.OddText(m); field != "" {
		return refuse("%s isn't valid UTF-8: only payloads and results can contain binary data", field)
	}
	return nil
}
