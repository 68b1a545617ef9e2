//go:build examples

package largevalues

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/internal/test/faultproxy"
	"github.com/rowlock/rowlock/internal/test/process"
)

// The credentials of the test's MinIO.
const (
	keyID  = "rowlock"
	secret = "secret-of-the-test"
)

// world is a server, a MinIO, and a peer for each language.
type world struct {
	dir       string // has payload.keys
	server    *clienttest.Server
	client    *client.Client // has the codec, and always reaches MinIO
	codec     BucketCodec
	languages []language
}

type language struct {
	peer
	name  string
	proxy *faultproxy.Proxy // between the peer and MinIO
}

func newWorld(t *testing.T) *world {
	t.Helper()
	python, script := os.Getenv("ROWLOCK_TEST_PYTHON"), absolute(t, "python/peer.py")
	if python == "" {
		t.Fatal("run these tests with 'make large-values-test'")
	}
	w := &world{dir: t.TempDir()}
	must(t, os.WriteFile(filepath.Join(w.dir, "payload.keys"), keyring.Format([]*keyring.Key{keyring.NewKey(time.Now())}), 0o600))
	var err error
	w.server, err = clienttest.Start(os.Getenv(clienttest.BinaryVariable))
	must(t, err)
	t.Cleanup(func() { must(t, w.server.Stop()) })

	endpoint := startMinIO(t)
	for _, name := range []string{"go", "python", "typescript"} {
		proxy, err := faultproxy.Start("127.0.0.1:0", endpoint)
		must(t, err)
		t.Cleanup(proxy.Close)
		w.languages = append(w.languages, language{name: name, proxy: proxy})
	}
	w.languages[1].peer = w.startProgram(t, w.languages[1].proxy.Addr(), python, script)
	w.languages[2].peer = w.startProgram(t, w.languages[2].proxy.Addr(), "node", absolute(t, "typescript/peer.ts"))
	t.Chdir(w.dir)
	w.languages[0].peer = w.startGo(t, w.languages[0].proxy.Addr())

	w.client = w.connect(t, endpoint)
	w.codec = w.client.Codec().(BucketCodec)
	eventually.True(t, "MinIO creates the bucket", func() bool {
		return w.codec.S3.MakeBucket(t.Context(), w.codec.Bucket, minio.MakeBucketOptions{}) == nil
	})
	return w
}

// startMinIO returns the address of a new MinIO.
func startMinIO(t *testing.T) string {
	t.Helper()
	ports, err := process.Reserve(1)
	must(t, err)
	t.Cleanup(ports.Release)
	dir := t.TempDir()
	server, err := process.Start("minio", process.Options{
		Args: []string{"server", "--quiet", "--address", ports.Addrs[0], "--certs-dir", filepath.Join(dir, "certs"), filepath.Join(dir, "data")},
		Env: []string{
			"MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_ROOT_USER=" + keyID, "MINIO_ROOT_PASSWORD=" + secret,
		},
	})
	must(t, err)
	t.Cleanup(func() { must(t, server.Kill()) })
	return ports.Addrs[0]
}

// connectWith returns a client with another codec, or none.
func (w *world) connectWith(t *testing.T, codec client.Codec) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Addrs: []string{w.server.Addr}, Codec: codec})
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

// enqueue adds a task that is retried quickly.
func enqueue(t *testing.T, c *client.Client, queue string, args client.Args, attempts int) string {
	t.Helper()
	backoff := client.Backoff(client.BackoffPolicy{Delays: []time.Duration{200 * time.Millisecond}})
	receipt, err := c.Enqueue(t.Context(), args, client.Queue(queue), client.MaxAttempts(attempts), backoff)
	must(t, err)
	return receipt.ID
}

// await returns a task as it is stored, once it meets a condition or has finished.
func (w *world) await(t *testing.T, id string, condition func(*client.TaskInfo) bool) (info *client.TaskInfo) {
	t.Helper()
	eventually.True(t, "task "+id+" changes", func() bool {
		var err error
		info, err = w.client.Get(client.AsStored(t.Context()), id)
		must(t, err)
		return isFinished(info) || condition(info)
	})
	return info
}

func isFinished(info *client.TaskInfo) bool {
	return info.State == client.Completed || info.State == client.DeadLetter
}

func isBlocked(info *client.TaskInfo) bool { return info.State == client.Blocked }

// expectResult waits for a task to complete.
func (w *world) expectResult(t *testing.T, id, want string) {
	t.Helper()
	got, err := client.Result[string](t.Context(), w.client, id)
	must(t, err)
	same(t, "the result", got, want)
}

// awaitDeadLetter waits for a task to fail permanently.
func (w *world) awaitDeadLetter(t *testing.T, id string, attempts int) *client.TaskInfo {
	t.Helper()
	info := w.await(t, id, isFinished)
	if info.State != client.DeadLetter || info.Attempt != attempts {
		t.Fatalf("the task is %s after %d attempts, with %+v; want a dead letter after %d", info.State, info.Attempt, info.Errors, attempts)
	}
	return info
}

// expectRefusal checks that a task has failed permanently, and that its stored error has a message.
func (w *world) expectRefusal(t *testing.T, id, message string) {
	t.Helper()
	if stored := w.awaitDeadLetter(t, id, 1).Errors[0].Message; !strings.Contains(stored, message) {
		t.Errorf("the stored error is %q, want it to contain %q", stored, message)
	}
}

// expectError checks that a reader with the keys finds a message in a task's first error. If only
// the error's type is stored, the message must be in the task's output.
func (w *world) expectError(t *testing.T, info *client.TaskInfo, message string) {
	t.Helper()
	eventually.True(t, "task "+info.ID+" reports: "+message, func() bool {
		text := info.Errors[0].Message
		for piece, err := range w.client.Output(t.Context(), client.OutputQuery{TaskID: info.ID, Attempt: 1}) {
			must(t, err)
			text += string(piece.Data)
		}
		return strings.Contains(text, message)
	})
}

// objectOf returns the name and the content of the object that has a task's payload.
func (w *world) objectOf(t *testing.T, id string) (string, []byte) {
	t.Helper()
	info, err := w.client.Get(client.AsStored(t.Context()), id)
	must(t, err)
	name := string(info.Payload[keyIDEnd:])
	content, err := w.codec.download(t.Context(), name)
	must(t, err)
	return name, content
}

func (w *world) put(t *testing.T, name string, content []byte) {
	t.Helper()
	_, err := w.codec.S3.PutObject(t.Context(), w.codec.Bucket, name, bytes.NewReader(content), int64(len(content)), minio.PutObjectOptions{})
	must(t, err)
}

func absolute(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	must(t, err)
	return path
}

func same(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %.60q (%d bytes), want %.60q (%d bytes)", what, got, len(got), want, len(want))
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
