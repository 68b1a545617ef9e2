//go:build examples

package largevalues

import (
	"bytes"
	"encoding/base64"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/clienttest"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/worker"
	program "github.com/rowlock/rowlock/worker/exec"
)

// large returns a text that no server accepts.
func large(word string) string { return strings.Repeat(word, 1_200_000/len(word)) }

func TestRecipe(t *testing.T) {
	w := newWorld(t)
	for _, l := range w.languages {
		for _, c := range []struct {
			name  string
			check func(t *testing.T, l language, queue string)
		}{
			{"round-trip", w.checkRoundTrip},
			{"languages", w.checkLanguages},
			{"schedule", w.checkSchedule},
			{"missing", w.checkMissingObject},
			{"altered", w.checkAlteredObject},
			{"outage", w.checkOutage},
			{"no-codec", w.checkWorkerWithoutCodec},
			{"plain", w.checkPlaintext},
		} {
			t.Run(l.name+"/"+c.name, func(t *testing.T) { c.check(t, l, l.name+"-"+c.name) })
		}
	}
	t.Run("command line", w.checkCommandLine)
	t.Run("shell step", w.checkShellStep)
}

// checkRoundTrip checks that all languages decode what one has encoded, and that only large values leave the task.
func (w *world) checkRoundTrip(t *testing.T, writer language, _ string) {
	source := rand.NewChaCha8([32]byte{1})
	const largestInline = inlineBytes - keyring.Overhead
	sizes := []int{1, largestInline, largestInline + 1}
	for range 4 {
		sizes = append(sizes, 1+rand.New(source).IntN(4*inlineBytes))
	}
	for _, size := range sizes {
		data := make([]byte, size)
		source.Read(data)
		value := base64.StdEncoding.EncodeToString(data)
		encoded := writer.must(t, "encode", "step:a", value)
		for _, reader := range w.languages {
			same(t, "decoded in "+reader.name, reader.must(t, "decode", "step:a", encoded), value)
		}

		stored, err := base64.StdEncoding.DecodeString(encoded)
		must(t, err)
		if bytes.HasPrefix(stored, []byte(reference)) != (size > largestInline) || keyring.KeyID(stored) != w.codec.Keys.Keys()[0].ID() {
			t.Errorf("%d bytes are stored as %.30q", size, stored)
		}
		if _, err := writer.peer("decode", "step:b", encoded); err == nil {
			t.Errorf("%d bytes were decoded for another subject", size)
		}
	}
	output := base64.StdEncoding.EncodeToString([]byte(large("output")))
	if encoded := writer.must(t, "encode", "output:1", output); len(encoded) < len(output) {
		t.Error("task output is stored in the bucket")
	}
}

// checkLanguages checks that a worker exchanges large payloads, step values, signals and results with clients in all languages.
func (w *world) checkLanguages(t *testing.T, l language, queue string) {
	l.must(t, "work", queue, "")
	for _, sender := range w.languages {
		id := sender.must(t, "enqueue", queue, large("payload"))
		w.await(t, id, isBlocked)
		same(t, "the step in "+sender.name, sender.must(t, "step", id, ""), large("payload"))
		sender.must(t, "signal", id, large("signal"))
		same(t, "the result in "+sender.name, sender.must(t, "result", id, ""), large("payload")+large("signal"))
		if _, content := w.objectOf(t, id); bytes.Contains(content, []byte("payloadpayload")) {
			t.Errorf("%s has stored plaintext", sender.name)
		}
	}
}

// checkSchedule checks that a schedule keeps its object while its payload is unchanged.
func (w *world) checkSchedule(t *testing.T, l language, name string) {
	bare := w.connectWith(t, nil)
	put := func(text string) string {
		l.must(t, "schedule", name, text)
		info, err := bare.Schedules().Get(t.Context(), name)
		must(t, err)
		return string(info.Payload)
	}
	first := put(large("first"))
	same(t, "the reference after an identical put", put(large("first")), first)
	if put(large("second")) == first {
		t.Error("a new payload was ignored")
	}
}

func (w *world) checkMissingObject(t *testing.T, l language, queue string) {
	id := enqueue(t, w.client, queue, repeatText{large("lost"), 1}, 2)
	name, content := w.objectOf(t, id)
	must(t, w.codec.S3.RemoveObject(t.Context(), w.codec.Bucket, name, minio.RemoveObjectOptions{}))
	same(t, "the number of listed tasks", l.must(t, "count", queue, ""), "1")
	l.must(t, "work", queue, "")
	w.expectError(t, w.awaitDeadLetter(t, id, 2), "cannot read the object "+name)

	w.put(t, name, content)
	_, err := w.client.Retry(t.Context(), id)
	must(t, err)
	w.expectResult(t, id, large("lost"))

	result := string(w.await(t, id, isFinished).Result[keyIDEnd:])
	must(t, w.codec.S3.RemoveObject(t.Context(), w.codec.Bucket, result, minio.RemoveObjectOptions{}))
	if _, err := l.peer("result", id, ""); err == nil || !strings.Contains(err.Error(), "cannot read the object "+result) {
		t.Errorf("reading a result without its object: %v", err)
	}
}

// checkAlteredObject replaces an object with that of another task, which the keyring alone would accept.
func (w *world) checkAlteredObject(t *testing.T, l language, queue string) {
	id := enqueue(t, w.client, queue, repeatText{large("own"), 1}, 3)
	name, _ := w.objectOf(t, id)
	_, other := w.objectOf(t, enqueue(t, w.client, "unused", repeatText{large("other"), 1}, 1))
	w.put(t, name, other)
	damaged := enqueue(t, w.connectWith(t, nil), queue, client.Raw("repeat", []byte(reference+"12345678../other")), 3)
	same(t, "the number of listed tasks", l.must(t, "count", queue, ""), "2")
	l.must(t, "work", queue, "")
	w.expectRefusal(t, id, "is altered")
	w.expectRefusal(t, damaged, "the reference is damaged")
}

// checkOutage checks that tasks survive an outage of the bucket at each of their reads and writes.
func (w *world) checkOutage(t *testing.T, l language, queue string) {
	const attempts, copies = 1000, 600_000
	signal := func(id, payload string) {
		_, err := w.client.Signal(t.Context(), id, "end", payload)
		must(t, err)
	}
	l.must(t, "work", queue, "")
	readsJournal := enqueue(t, w.client, queue, appendText{"ab", copies}, attempts)
	w.await(t, readsJournal, isBlocked)

	l.proxy.Block("")
	defer l.proxy.Unblock()
	if _, err := l.peer("enqueue", queue, large("refused")); err == nil || !strings.Contains(err.Error(), "cannot write the object") {
		t.Errorf("an enqueue during the outage: %v", err)
	}
	same(t, "the number of listed tasks", l.must(t, "count", queue, ""), "1")
	signal(readsJournal, large("end"))
	writesStep := enqueue(t, w.client, queue, appendText{"cd", copies}, attempts)
	signal(writesStep, ".")
	results := map[string]string{
		readsJournal: large("ab") + large("end"),
		writesStep:   large("cd") + ".",
		enqueue(t, w.client, queue, repeatText{large("payload"), 0}, attempts): "",
		enqueue(t, w.client, queue, repeatText{"ef", copies}, attempts):        large("ef"),
	}
	for id := range results {
		info := w.await(t, id, func(info *client.TaskInfo) bool { return len(info.Errors) > 0 })
		if isFinished(info) {
			t.Fatalf("task %s is %s during the outage, with %+v", id, info.State, info.Errors)
		}
		w.expectError(t, info, " the object ")
	}
	w.expectResult(t, enqueue(t, w.client, queue, repeatText{"small", 1}, 1), "small")

	l.proxy.Unblock()
	for id, want := range results {
		w.expectResult(t, id, want)
	}
}

// checkWorkerWithoutCodec checks that a reference in a payload or a journal postpones a task, and never reaches its handler.
func (w *world) checkWorkerWithoutCodec(t *testing.T, l language, queue string) {
	inPayload := enqueue(t, w.client, queue, repeatText{large("payload"), 1}, 1)
	inJournal := enqueue(t, w.client, queue, appendText{"small", 1}, 1)
	_, err := w.client.Signal(t.Context(), inJournal, "end", large("signal"))
	must(t, err)
	l.must(t, "work without the codec", queue, "")
	for _, id := range []string{inPayload, inJournal} {
		info := w.await(t, id, func(info *client.TaskInfo) bool { return info.State == client.Scheduled })
		if isFinished(info) || len(info.Errors) > 0 {
			t.Errorf("task %s is %s, with %+v", id, info.State, info.Errors)
		}
	}
	w.await(t, inPayload, func(info *client.TaskInfo) bool {
		return info.Progress != nil && strings.Contains(info.Progress.Message, "stored elsewhere")
	})
}

// checkPlaintext checks that a sender who has access to the bucket, but no key, cannot get past RefusePlain.
func (w *world) checkPlaintext(t *testing.T, l language, queue string) {
	plain, bare := []byte(`{"text":"forged","copies":1}`), w.connectWith(t, nil)
	w.put(t, nameOf(plain), plain)
	l.must(t, "work", queue, "refuse plain")
	w.expectRefusal(t, enqueue(t, bare, queue, client.Raw("repeat", plain), 3), "encrypted tasks only")
	w.expectRefusal(t, enqueue(t, bare, queue, client.Raw("repeat", []byte(reference+"12345678"+nameOf(plain))), 3), "not encrypted")
	w.expectResult(t, enqueue(t, w.client, queue, repeatText{large("sealed"), 1}, 1), large("sealed"))

	if l.name == "typescript" { // its keyrings cannot be empty
		return
	}
	if _, err := l.peer("encode without keys", "step:a", large("plain")); err == nil || !strings.Contains(err.Error(), "keyring is empty") {
		t.Errorf("encoding without keys: %v", err)
	}
}

func (w *world) checkCommandLine(t *testing.T) {
	id := enqueue(t, w.client, "unused", repeatText{large("shown"), 1}, 1)
	name, _ := w.objectOf(t, id)
	for flags, want := range map[string]string{
		"-o table":                             "stored elsewhere as " + name,
		"-o table --payload-keys payload.keys": "stored elsewhere as " + name,
		"-o json":                              "The payload of task " + id + " is stored elsewhere",
	} {
		args := append([]string{"task", "get", id}, strings.Fields(flags)...)
		cmd := exec.CommandContext(t.Context(), os.Getenv(clienttest.BinaryVariable), args...)
		cmd.Env = []string{"ROWLOCK_ADDR=" + w.server.Addr}
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "--payload-keys") {
			t.Errorf("%s: %v; want %q in:\n%s", flags, err, want, out)
		}
	}
}

// checkShellStep checks that the codec does not let a step record a part of its output.
func (w *world) checkShellStep(t *testing.T) {
	handler, err := program.Handler(program.Config{
		Command: `"$BINARY" step exec large -- head -c 2000000 /dev/zero | wc -c`,
		Env:     []string{"BINARY=" + os.Getenv(clienttest.BinaryVariable)},
	})
	must(t, err)
	shell, err := worker.New(w.client, worker.Config{Queues: map[string]int{"shell": 1}})
	must(t, err)
	shell.HandleFunc(worker.AnyKind, handler)
	run(t, shell)
	w.expectRefusal(t, enqueue(t, w.client, "shell", client.Raw("script", nil), 3), "exceeds the limit of 1 MiB")
}
