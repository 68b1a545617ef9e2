package embedded_test

import (
	"bytes"
	"errors"
	"go/scanner"
	"go/token"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"filippo.io/age"

	"github.com/rowlock/rowlock"
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/embedded"
	"github.com/rowlock/rowlock/store/archive"
)

// notEmbedded lists the files whose messages only a separate server or a command can produce.
var notEmbedded = []string{
	"internal/repair/cluster.go", // an embedded server has no other members to repair itself from
	"internal/repair/running.go",
	"internal/server/remedy.go", // --join is the remedy only if there are other members
	"raftfsm/damage.go",
	"raftfsm/offline/recover.go", // only the command line recovers a cluster
	"internal/server/memory.go",  // an embedded server does not tune the runtime
	"raftfsm/leadership.go",      // --hold-timers
	"raftfsm/members.go",         // an embedded server has no other members
	"raftfsm/second_cluster.go",  // nothing can dial an embedded server as a member
	"rpc/founding/form.go",
}

// TestMessagesNameNoFlags looks for the flags of 'rowlock server' in every string that an embedded server links. If it fails, add the
// phrase to flagPhrases. A flag may remain in a quoted command, and in the Markdown of a metric's help.
func TestMessagesNameNoFlags(t *testing.T) {
	_, settings, _ := strings.Cut(string(must(os.ReadFile("../../docs/configuration.md"))), "\n## Server\n")
	settings, _, _ = strings.Cut(settings, "\n## Worker\n")
	flags := map[string]bool{}
	for _, row := range regexp.MustCompile("(?m)^\\| `(--[a-z-]+)`").FindAllStringSubmatch(settings, -1) {
		flags[row[1]] = true
	}
	const format = `{{if and .Module .Module.Main}}{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{end}}`
	files := strings.Split(strings.TrimSpace(string(must(exec.Command("go", "list", "-deps", "-f", format, "../..").Output()))), "\n")
	flag, quoted, found := regexp.MustCompile(`--[a-z][a-z-]*`), regexp.MustCompile("'rowlock [^']*'?|`[^`]*`"), 0
	for _, path := range files {
		name := must(filepath.Rel(must(filepath.Abs("../..")), path))
		if name == "internal/embedded/field_names.go" || slices.Contains(notEmbedded, name) {
			continue
		}
		for _, text := range literals(path) {
			found += len(flag.FindAllString(text, -1))
			for _, left := range flag.FindAllString(quoted.ReplaceAllString(embedded.FieldNames(text), ""), -1) {
				if flags[left] || strings.HasSuffix(left, "-") {
					t.Errorf("%s: an embedded server would name %s in %q", name, left, text)
				}
			}
		}
	}
	if !flags["--memory-limit"] || found == 0 {
		t.Errorf("got %d flags of the server and %d in the source, want some of both", len(flags), found)
	}
}

// literals returns the strings in a Go file that contain two hyphens.
func literals(path string) (texts []string) {
	source := must(os.ReadFile(path))
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
	for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
		if kind == token.STRING && strings.Contains(text, "--") {
			texts = append(texts, must(strconv.Unquote(text)))
		}
	}
	return texts
}

func TestErrorsAndTheLogNameFields(t *testing.T) {
	wantField := func(text, field string) {
		t.Helper()
		if !strings.Contains(text, field) || strings.Contains(text, " --") || strings.Contains(text, "(--") {
			t.Errorf("got %q, want %s and no flag", text, field)
		}
	}
	config := rowlock.Config{Dir: shortDir(t), MemoryLimit: 64 << 20, Client: client.Config{RetryFor: -1}}
	s := open(t, config)
	_, err := rowlock.Open(t.Context(), config)
	if !errors.Is(err, rowlock.ErrLocked) {
		t.Fatalf("got %v, want ErrLocked", err)
	}
	wantField(err.Error(), "Config.Join")
	wantField(serve(s.Dashboard("/"), "GET", "/v1/backup-health", "").Body.String(), "Config.BackupDir")
	for i := 0; err == nil || !strings.Contains(err.Error(), "not enough memory"); i++ {
		if i == 1000 {
			t.Fatalf("got %v after %d requests, want a full backlog", err, i)
		}
		tasks := make([]client.NewTask, 200)
		for j := range tasks {
			tasks[j] = client.NewTask{Args: nap{}, Options: []client.Option{client.Unique(strings.Repeat("k", 200) + strconv.Itoa(i*1000+j))}}
		}
		_, err = s.Client().EnqueueMany(t.Context(), tasks)
	}
	wantField(err.Error(), "Config.MemoryLimit")

	var log bytes.Buffer
	check(t, open(t, rowlock.Config{
		Dir: shortDir(t), BackupDir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(&log, nil)),
		BackupOptions: archive.Options{Recipients: []age.Recipient{must(age.GenerateX25519Identity()).Recipient()}},
	}).Close())
	wantField(log.String(), "only their upload is verified")
}
