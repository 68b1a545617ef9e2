package keys

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rowlock/rowlock/client/keyring"
	"github.com/rowlock/rowlock/cmd/rowlock/cli"
)

// TestKeyRotation rotates a payload key, and checks that commands that would lose a key are rejected.
func TestKeyRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "payload.keys")
	run := func(args ...string) ([]keyView, error) {
		var out bytes.Buffer
		cmd := Command(&cli.Program{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Now: time.Now})
		cmd.SetArgs(append(args, "-o", "json"))
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		if err := cmd.Execute(); err != nil {
			return nil, err
		}
		var list []keyView
		if strings.Contains(out.String(), "rowlock-payload-key") {
			t.Errorf("key %s prints a secret", args[0])
		}
		return list, json.Unmarshal(out.Bytes(), &list)
	}
	must := func(args ...string) []keyView {
		t.Helper()
		list, err := run(args...)
		if err != nil {
			t.Fatalf("key %s: %v", strings.Join(args, " "), err)
		}
		return list
	}
	refused := func(code int, args ...string) {
		t.Helper()
		before, _ := os.ReadFile(path)
		_, err := run(args...)
		if err == nil {
			t.Errorf("key %s succeeded, want an error", strings.Join(args, " "))
		} else if got, text := cli.Explain(t.Context(), err); got != code {
			t.Errorf("key %s: exit code %d, want %d: %s", strings.Join(args, " "), got, code, text)
		}
		if after, _ := os.ReadFile(path); !bytes.Equal(before, after) {
			t.Errorf("key %s changed the file", strings.Join(args, " "))
		}
	}
	refused(cli.ExitNotFound, "add", path)
	refused(cli.ExitNotFound, "show", path)
	old := must("create", path)[0].ID
	refused(cli.ExitRefused, "create", path) // This would overwrite the key.
	sealed := encode(t, path)

	added := must("add", path)
	if len(added) != 2 || added[0].ID != old || !added[0].Encrypts || added[1].Encrypts {
		t.Errorf("after add: got %+v, want the old key active and the new key inactive", added)
	}
	next := added[1].ID
	if used := must("use", path, next); used[0].ID != next || !used[0].Encrypts || used[1].ID != old {
		t.Errorf("after use: got %+v, want the new key active", used)
	}
	if used := must("use", path, next); used[0].ID != next || len(used) != 2 {
		t.Errorf("after a second use: got %+v, want no change", used)
	}
	if id := keyring.KeyID(encode(t, path)); id != next {
		t.Errorf("encrypted with %s, want %s", id, next)
	}
	k, err := keyring.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := k.Decode(t.Context(), "s", sealed); string(got) != "hello" || err != nil {
		t.Errorf("decrypting with the old key: got %q, %v, want hello", got, err)
	}
	refused(cli.ExitNotFound, "use", path, "0123456789abcdef")
	refused(cli.ExitRefused, "remove", path, next, "--yes")
	refused(cli.ExitUsage, "remove", path, old) // There is no terminal for the confirmation.
	if left := must("remove", path, old, "--yes"); len(left) != 1 || left[0].ID != next {
		t.Errorf("after remove: got %+v, want only the new key", left)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o600 {
		t.Errorf("got %v, %v, want mode 0600", info, err)
	}
	if files, err := filepath.Glob(filepath.Join(filepath.Dir(path), ".*")); err != nil || len(files) > 0 {
		t.Errorf("got temporary files %v, %v, want none", files, err)
	}
}

func encode(t *testing.T, path string) []byte {
	t.Helper()
	k, err := keyring.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := k.Encode(t.Context(), "s", []byte("hello"))
	if err != nil {
		t.Fatal(err)
	}
	return sealed
}
