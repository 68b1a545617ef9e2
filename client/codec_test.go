package client_test

import (
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/internal/test/eventually"
	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

// keys writes a key file with n new keys, and returns its path and the keys.
func keys(t *testing.T, n int) (string, []*keyring.Key) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "payload.keys")
	var list []*keyring.Key
	for range n {
		list = append(list, keyring.NewKey(time.Now()))
	}
	if err := os.WriteFile(path, keyring.Format(list), 0o600); err != nil {
		t.Fatal(err)
	}
	return path, list
}

// connectWith returns a client of the shared server that uses the key file at path, or no keys if path is empty.
func connectWith(t *testing.T, path string) *client.Client {
	t.Helper()
	var config client.Config
	if path != "" {
		k, err := keyring.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		config.Codec = k
	}
	c, err := server.Connect(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// sealed fails the test unless the task's stored payload is encrypted with key.
func sealed(t *testing.T, bare *client.Client, id string, key *keyring.Key) *client.TaskInfo {
	t.Helper()
	info, err := bare.Get(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	err = info.DecodeArgs(new(SendEmail))
	if missing, ok := errors.AsType[*keyring.MissingKeyError](err); !ok || missing.ID != key.ID() || strings.Contains(string(info.Payload), "ada@example.com") {
		t.Errorf("task %s: the servers have %q (%v), want it encrypted with %s", id, info.Payload, err, key)
	}
	return info
}

// TestCodecEncryptsTypeHints sends the labels of a TypeScript task, as the outbox's relay does.
func TestCodecEncryptsTypeHints(t *testing.T) {
	path, list := keys(t, 2)
	swapped := path + ".swapped"
	if err := os.WriteFile(swapped, keyring.Format([]*keyring.Key{list[1], list[0]}), 0o600); err != nil {
		t.Fatal(err)
	}
	send := func(c *client.Client, hints string) string {
		t.Helper()
		task := &rowlockv1.NewTask{Queue: "hints", Kind: "pay", Payload: []byte("{}"), Labels: map[string]string{"rowlock.types": hints}}
		req := &rowlockv1.PutScheduleRequest{Name: "hints", Spec: &rowlockv1.ScheduleSpec{Expression: "@yearly"}, Task: task}
		resp, err := rowlockv1.NewScheduleServiceClient(c.Conn()).PutSchedule(t.Context(), req)
		if err != nil {
			t.Fatal(err)
		}
		return resp.GetSchedule().GetTask().GetLabels()["rowlock.types"]
	}

	for _, named := range []string{`{"date":[[0, "DE89" ]]}`, `{"date":[["DE89`} {
		if got := send(connectWith(t, path), named); strings.Contains(got, "DE89") {
			t.Errorf("the label %q is not encrypted", got)
		}
	}

	const hints = `{"bigint":[["paid","DE89"]]}`
	label := hints
	for i, c := range []*client.Client{connectWith(t, path), connectWith(t, swapped)} {
		label = send(c, label)
		data, _ := base64.StdEncoding.DecodeString(label)
		plain, err := c.Codec().Decode(t.Context(), "payload:rowlock.types", data)
		if keyring.KeyID(data) != list[i].ID() || string(plain) != hints {
			t.Fatalf("the label %q has %q (%v), want the hints under key %s", label, plain, err, list[i])
		}
		for _, kept := range []string{label, `{"date":[[0]],"bigint":[[1]]}`, `{"date":[[],[null,2]]}`} {
			if got := send(c, kept); got != kept {
				t.Errorf("the label %q became %q", kept, got)
			}
		}
	}
	if got := send(connectWith(t, ""), hints); got != hints {
		t.Errorf("without keys, the label became %q", got)
	}
}

// TestCodecEncryptsEveryPayload checks that the servers store ciphertext however a task is created or changed, and that a client with the
// key can read it.
func TestCodecEncryptsEveryPayload(t *testing.T) {
	path, list := keys(t, 1)
	ctx, c, bare, mail := t.Context(), connectWith(t, path), connectWith(t, ""), SendEmail{To: "ada@example.com"}
	check := func(id string) {
		t.Helper()
		sealed(t, bare, id, list[0])
		var got SendEmail
		if info, err := c.Get(ctx, id); err != nil || info.DecodeArgs(&got) != nil || got != mail {
			t.Errorf("task %s: read %+v, %v", id, got, err)
		}
	}
	queue := client.Queue("codec")
	one, err := c.Enqueue(ctx, mail, queue)
	if err != nil {
		t.Fatal(err)
	}
	check(one.ID)
	many, err := c.EnqueueMany(ctx, []client.NewTask{{Args: mail, Options: []client.Option{queue}}, {Args: mail, Options: []client.Option{queue}}})
	if err != nil {
		t.Fatal(err)
	}
	check(many[1].ID)
	graph, err := c.Workflows().Enqueue(ctx, client.NewGraph("g").Add("a", mail, queue))
	if err != nil {
		t.Fatal(err)
	}
	check(graph.TaskIDs["a"])
	batch, err := c.Batches().Create(ctx, client.NewBatch{OnComplete: &client.NewTask{Args: mail, Options: []client.Option{queue}}})
	if err != nil {
		t.Fatal(err)
	}
	if batch, err = c.Batches().Close(ctx, batch.ID); err != nil {
		t.Fatal(err)
	}
	if batch, err = c.Batches().Wait(ctx, batch.ID); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "the batch enqueues its callback", func() bool {
		if batch, err = c.Batches().Get(ctx, batch.ID); err != nil {
			t.Fatal(err)
		}
		return batch.OnComplete.TaskID != ""
	})
	check(batch.OnComplete.TaskID)

	mail.To = "ann@example.com"
	corrected, err := c.Correct(ctx, client.Correction{ID: one.ID, Payload: []byte(`{"to":"ann@example.com"}`)})
	if err != nil {
		t.Fatal(err)
	}
	check(corrected[0].NewID)
	mail.To = "bob@example.com"
	if _, err := c.Edit(ctx, client.Correction{ID: corrected[0].NewID, Payload: []byte(`{"to":"bob@example.com"}`)}); err != nil {
		t.Fatal(err)
	}
	check(corrected[0].NewID)
	mail.To = "eve@example.com"
	value, _ := structpb.NewValue(map[string]any{"to": mail.To})
	edit := &rowlockv1.EditTasksRequest{Corrections: []*rowlockv1.Correction{{Id: corrected[0].NewID, PayloadJson: value}}}
	if _, err := rowlockv1.NewTaskServiceClient(c.Conn()).EditTasks(ctx, edit); err != nil {
		t.Fatal(err)
	}
	check(corrected[0].NewID)
	if _, err := c.Correct(ctx, client.Correction{ID: "00000ZZZZZZZZ", Payload: []byte("1")}); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("a correction of no task: %v", err)
	}
}

// TestCodecImportKeepsEncryption checks that an imported task is encrypted exactly once, whether or not it was decoded when it was read.
func TestCodecImportKeepsEncryption(t *testing.T) {
	path, list := keys(t, 1)
	ctx, c, bare := t.Context(), connectWith(t, path), connectWith(t, "")
	r, err := c.Enqueue(ctx, SendEmail{To: "ada@example.com"}, client.Queue("codec-import"))
	if err != nil {
		t.Fatal(err)
	}
	for name, from := range map[string]*client.Client{"decoded": c, "as it is": bare} {
		for by, to := range map[string]*client.Client{"with the keys": c, "without them": bare} {
			if from == c && to == bare {
				continue // this combination deliberately stores plaintext
			}
			info, err := from.Get(ctx, r.ID)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := bare.Delete(ctx, r.ID); err != nil {
				t.Fatal(err)
			}
			if _, err := to.Import(ctx, []*client.TaskInfo{info}); err != nil {
				t.Fatalf("%s, %s: %v", name, by, err)
			}
			sealed(t, bare, r.ID, list[0])
			var got SendEmail
			if info, err = c.Get(ctx, r.ID); err != nil || info.DecodeArgs(&got) != nil || got.To != "ada@example.com" {
				t.Errorf("%s, %s: read %+v, %v, %v", name, by, got, err, info.PayloadErr)
			}
		}
	}
}

// TestCodecKeepsUnchangedSchedulePayload checks that putting a schedule again changes its stored payload only if the payload or the key
// differs. It also checks that placeholders in an encrypted payload are refused.
func TestCodecKeepsUnchangedSchedulePayload(t *testing.T) {
	path, list := keys(t, 2)
	ctx, c, bare := t.Context(), connectWith(t, path), connectWith(t, "")
	put := func(c *client.Client, to string) string {
		t.Helper()
		if _, err := c.Schedules().Put(ctx, "codec", "@yearly", SendEmail{To: to}); err != nil {
			t.Fatal(err)
		}
		info, err := bare.Schedules().Get(ctx, "codec")
		if err != nil {
			t.Fatal(err)
		}
		return string(info.Payload)
	}
	first := put(c, "ada@example.com")
	if keyring.KeyID([]byte(first)) != list[0].ID() {
		t.Errorf("the servers have %q", first)
	}
	if info, err := c.Schedules().Get(ctx, "codec"); err != nil || string(info.Payload) != `{"to":"ada@example.com"}` {
		t.Errorf("read %q, %v", info.Payload, err)
	}
	if put(c, "ada@example.com") != first {
		t.Error("putting the same schedule again changed its payload")
	}
	if put(c, "ann@example.com") == first {
		t.Error("another payload was dropped")
	}
	swapped := path + ".swapped" // a separate file, because the first client reloads its own
	if err := os.WriteFile(swapped, keyring.Format([]*keyring.Key{list[1], list[0]}), 0o600); err != nil {
		t.Fatal(err)
	}
	if next := put(connectWith(t, swapped), "ann@example.com"); keyring.KeyID([]byte(next)) != list[1].ID() {
		t.Error("the old key stays in use")
	}
	graph := client.NewGraph("g").Add("a", SendEmail{To: "ada@example.com"}).Add("b", SendEmail{To: "bob@example.com"}, client.After("a"))
	report := &client.NewTask{Args: SendEmail{To: "ops@example.com"}}
	group := func() (made []string) { // returns the stored payloads of a workflow and a batch
		if _, err := c.Schedules().PutWorkflow(ctx, "codec-w", "@yearly", graph); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Schedules().PutBatch(ctx, "codec-b", "@yearly", client.NewBatch{OnDeath: report}, []client.NewTask{*report}); err != nil {
			t.Fatal(err)
		}
		api := rowlockv1.NewScheduleServiceClient(bare.Conn())
		for _, name := range []string{"codec-w", "codec-b"} {
			there, err := api.GetSchedule(ctx, &rowlockv1.GetScheduleRequest{Name: name})
			if err != nil {
				t.Fatal(err)
			}
			w, b := there.GetSchedule().GetWorkflow(), there.GetSchedule().GetBatch()
			for _, x := range append(append(w.GetTasks(), b.GetTasks()...), b.GetOnDeath()) {
				if x != nil {
					made = append(made, string(x.GetPayload()))
				}
			}
		}
		return made
	}
	encoded := group()
	for _, payload := range encoded {
		if keyring.KeyID([]byte(payload)) == "" {
			t.Errorf("the servers have %q", payload)
		}
	}
	if len(encoded) != 4 || !slices.Equal(group(), encoded) {
		t.Errorf("got %d stored payloads, want 4 that stay the same when put again", len(encoded))
	}
	_, err := c.Schedules().Put(ctx, "codec", "@yearly", SendEmail{To: "{{nominal_time}}"})
	if !errors.Is(err, client.ErrInvalid) || !strings.Contains(err.Error(), "{{nominal_time}}") {
		t.Errorf("a placeholder: %v", err)
	}
}
