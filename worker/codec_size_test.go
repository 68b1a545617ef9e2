package worker_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// abbreviating is a codec that replaces one large text with a short one.
type abbreviating struct{ long []byte }

func (c abbreviating) Encode(_ context.Context, _ string, data []byte) ([]byte, error) {
	return bytes.ReplaceAll(data, c.long, []byte("<long>")), nil
}

func (c abbreviating) Decode(_ context.Context, _ string, data []byte) ([]byte, error) {
	return bytes.ReplaceAll(data, []byte("<long>"), c.long), nil
}

// storeEveryWay runs a task for each way in which a handler stores a value, and returns the finished tasks.
func storeEveryWay(t *testing.T, c *client.Client, queue string, value []byte) map[string]*client.TaskInfo {
	t.Helper()
	ways := map[string]worker.HandlerFunc{
		"result": func(_ context.Context, task *worker.RawTask) error { return task.SetResult(value) },
		"step": func(ctx context.Context, task *worker.RawTask) error {
			got, err := steps.Run(ctx, "a", func(context.Context) ([]byte, error) { return value, nil })
			if err != nil {
				return err
			}
			return task.SetResult(got)
		},
		"checkpoint": func(ctx context.Context, task *worker.RawTask) error {
			cursor, err := steps.Checkpoint(ctx, "a", []byte{})
			if err == nil {
				err = cursor.Save(ctx, value)
			}
			if err != nil {
				return err
			}
			return task.SetResult(cursor.Value())
		},
	}
	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}})
	if err != nil {
		t.Fatal(err)
	}
	w.HandleFunc(worker.AnyKind, func(ctx context.Context, task *worker.RawTask) error { return ways[string(task.Payload)](ctx, task) })
	t.Cleanup(start(w))

	tasks := map[string]*client.TaskInfo{}
	for way := range ways {
		tasks[way], err = c.Wait(t.Context(), post(t, c, queue, way))
		if err != nil {
			t.Fatal(err)
		}
	}
	return tasks
}

func connectWithCodec(t *testing.T, codec client.Codec) *client.Client {
	t.Helper()
	c, err := server.Connect(client.Config{Codec: codec})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestCodecLiftsTheSizeLimit(t *testing.T) {
	t.Parallel()
	value := bytes.Repeat([]byte("x"), worker.ResultLimit+1)
	for way, info := range storeEveryWay(t, connectWithCodec(t, abbreviating{value}), "lifted", value) {
		if info.State != client.Completed || !bytes.Equal(info.Result, value) {
			t.Errorf("%s: the task is %s with a result of %d bytes, and %+v", way, info.State, len(info.Result), info.Errors)
		}
	}
}

func TestOversizedValueFailsPermanently(t *testing.T) {
	t.Parallel()
	value := bytes.Repeat([]byte("x"), worker.ResultLimit+1)
	for queue, c := range map[string]*client.Client{
		"oversized-plain":   connectWithCodec(t, nil),
		"oversized-keyring": newKeyFile(t, keyring.NewKey(time.Now())).connect(),
		"oversized-custom":  connectWithCodec(t, abbreviating{[]byte("other")}),
	} {
		for way, info := range storeEveryWay(t, c, queue, value) {
			if len(info.Errors) != 1 || !strings.Contains(info.Errors[0].Message, "/docs/guides/large-values.md") {
				t.Errorf("%s, %s: the task is %s, with %+v", queue, way, info.State, info.Errors)
			}
		}
	}
}

// TestReferenceIsAFormatError checks the error on which programs rely to tell data that another worker can read.
func TestReferenceIsAFormatError(t *testing.T) {
	_, err := new(keyring.Keyring).Decode(t.Context(), "payload:a", []byte("\xf5rowlock\x0212345678"+strings.Repeat("a", 64)))
	if !errors.Is(err, keyring.ErrFormat) || !strings.Contains(err.Error(), "stored elsewhere") {
		t.Errorf("got %v", err)
	}
}
