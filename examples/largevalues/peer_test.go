//go:build examples

package largevalues

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	minio "github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/test/process"
	"github.com/rowlock/rowlock/worker"
	"github.com/rowlock/rowlock/worker/steps"
)

// A peer is a program that uses the recipe in one language. The name in a request is that of a queue, a task, a schedule or a subject.
type peer func(action, name, value string) (string, error)

func (p peer) must(t *testing.T, action, name, value string) string {
	t.Helper()
	response, err := p(action, name, value)
	if err != nil {
		t.Fatalf("%s %s: %v", action, name, err)
	}
	return response
}

// startProgram starts a peer that reads requests from standard input.
func (w *world) startProgram(t *testing.T, endpoint, binary, script string) peer {
	t.Helper()
	stdin, requests, err := os.Pipe()
	must(t, err)
	responses, stdout, err := os.Pipe()
	must(t, err)
	program, err := process.Start(binary, process.Options{
		Args: []string{script}, Dir: w.dir, Stdin: stdin, Change: func(c *exec.Cmd) { c.Stdout = stdout },
		Env: []string{
			"ROWLOCK_URL=http://" + w.server.HTTPAddr, "S3_URL=http://" + endpoint, "S3_KEY_ID=" + keyID, "S3_SECRET=" + secret,
			"PYTHONPATH=" + absolute(t, "../../sdk/python"), "PYTHONDONTWRITEBYTECODE=1",
			// The S3 clients must not use a proxy, instance metadata or the user's settings.
			"no_proxy=*", "AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
		},
	})
	must(t, errors.Join(err, stdin.Close(), stdout.Close()))
	t.Cleanup(func() {
		must(t, errors.Join(program.Kill(), requests.Close(), responses.Close()))
		if t.Failed() {
			t.Logf("%s:\n%s", script, program.Stderr)
		}
	})
	return remote(requests, responses)
}

func remote(requests io.Writer, responses io.Reader) peer {
	encoder, decoder := json.NewEncoder(requests), json.NewDecoder(responses)
	return func(action, name, value string) (string, error) {
		if err := encoder.Encode(map[string]string{"action": action, "name": name, "value": value}); err != nil {
			return "", err
		}
		var response struct{ Value, Error string }
		if err := decoder.Decode(&response); err != nil {
			return "", err
		}
		if response.Error != "" {
			return "", errors.New(response.Error)
		}
		return response.Value, nil
	}
}

// connect returns a client with the codec.
func (w *world) connect(t *testing.T, endpoint string) *client.Client {
	t.Helper()
	addr, useTLS := w.server.Addr, false
	// #region connect
	keys, err := keyring.Open("payload.keys")
	if err != nil {
		panic(err)
	}
	s3, err := minio.New(endpoint, &minio.Options{
		Creds:      credentials.NewStaticV4(keyID, secret, ""),
		Region:     "us-east-1",
		Secure:     useTLS,
		MaxRetries: 3,
	})
	if err != nil {
		panic(err)
	}
	codec := BucketCodec{Keys: keys, S3: s3, Bucket: "rowlock-values"}
	c, err := client.New(client.Config{Addrs: []string{addr}, Codec: codec})
	// #endregion
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// repeatText is a task whose result is Copies times Text.
type repeatText struct {
	Text   string `json:"text"`
	Copies int    `json:"copies"`
}

func (repeatText) Kind() string { return "repeat" }

// appendText is a task that repeats a text in a step, and appends the payload of the signal "end".
type appendText repeatText

func (appendText) Kind() string { return "append" }

func work(t *testing.T, c *client.Client, queue string, refusePlain bool) error {
	w, err := worker.New(c, worker.Config{Queues: map[string]int{queue: 1}, RefusePlain: refusePlain, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	worker.Handle(w, func(_ context.Context, task *worker.Task[repeatText]) error {
		return task.SetResult(strings.Repeat(task.Args.Text, task.Args.Copies))
	})
	worker.Handle(w, func(ctx context.Context, task *worker.Task[appendText]) error {
		start, err := steps.Run(ctx, "repeat", func(context.Context) (string, error) {
			return strings.Repeat(task.Args.Text, task.Args.Copies), nil
		})
		if err != nil {
			return err
		}
		end, err := steps.Wait[string](ctx, "end", 0)
		if err != nil {
			return err
		}
		return task.SetResult(start + end)
	})
	run(t, w)
	return nil
}

// run runs a worker until the test ends.
func run(t *testing.T, w *worker.Worker) {
	done := make(chan error, 1)
	go func() { done <- w.Run(t.Context()) }()
	t.Cleanup(func() { must(t, <-done) })
}

// startGo returns the peer in this process.
func (w *world) startGo(t *testing.T, endpoint string) peer {
	t.Helper()
	c, ctx := w.connect(t, endpoint), t.Context()
	codec := c.Codec().(BucketCodec)
	keysOnly := w.connectWith(t, codec.Keys)
	return func(action, name, value string) (string, error) {
		switch action {
		case "work":
			return "", work(t, c, name, value == "refuse plain")
		case "work without the codec":
			return "", work(t, keysOnly, name, false)
		case "enqueue":
			receipt, err := c.Enqueue(ctx, appendText{value, 1}, client.Queue(name))
			return receipt.ID, err
		case "signal":
			_, err := c.Signal(ctx, name, "end", value)
			return "", err
		case "result":
			return client.Result[string](ctx, c, name)
		case "step":
			return firstStep(ctx, c, name)
		case "count":
			return count(ctx, c, name)
		case "schedule":
			_, err := c.Schedules().Put(ctx, name, "@yearly", repeatText{value, 1})
			return "", err
		case "encode":
			return inBase64(ctx, codec.Encode, name, value)
		case "encode without keys":
			_, err := BucketCodec{&keyring.Keyring{}, codec.S3, codec.Bucket}.Encode(ctx, name, []byte(value))
			return "", err
		case "decode":
			return inBase64(ctx, codec.Decode, name, value)
		}
		return "", fmt.Errorf("unknown action %q", action)
	}
}

func firstStep(ctx context.Context, c *client.Client, id string) (value string, _ error) {
	list, err := c.Steps(ctx, id)
	if err != nil {
		return "", err
	}
	err = json.Unmarshal(list[0].Value, &value)
	return value, err
}

func count(ctx context.Context, c *client.Client, queue string) (string, error) {
	n := 0
	for _, err := range c.List(ctx, client.Query{Queue: queue}) {
		if err != nil {
			return "", err
		}
		n++
	}
	return strconv.Itoa(n), nil
}

func inBase64(ctx context.Context, convert func(context.Context, string, []byte) ([]byte, error), subject, text string) (string, error) {
	data, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return "", err
	}
	data, err = convert(ctx, subject, data)
	return base64.StdEncoding.EncodeToString(data), err
}
