package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/input"
	"github.com/rowlock/rowlock/internal/test/randomyaml"
	"github.com/rowlock/rowlock/internal/yamlfile"
)

// TestConfigFileAsWritten checks that config values keep their original text, regardless of their YAML type.
func TestConfigFileAsWritten(t *testing.T) {
	const text = `base: &base {disk: ssd}
labels:
  <<: *base
  zip: 01234
  version: 1.10
  day: 2026-01-31
  yes: no
  note: "a, b"
pool: 2026-01-31 # a comment
kinds: [send, "a,b", 007]
`
	known := []string{"base", "labels", "pool", "kinds"}
	for name, text := range map[string]string{"plain": text, "Windows": "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")} {
		path := filepath.Join(t.TempDir(), "rowlock.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := ReadConfigFile(path, nil, func() []string { return known })
		if err != nil {
			t.Fatal(err)
		}
		labels := map[string]string{}
		if err := (&Pairs{to: &labels}).Set(got["labels"].text); err != nil {
			t.Error(err)
		}
		for key, want := range map[string]string{"disk": "ssd", "zip": "01234", "version": "1.10", "day": "2026-01-31", "yes": "no", "note": "a, b"} {
			if labels[key] != want {
				t.Errorf("%s: label %s is %q, want %q", name, key, labels[key], want)
			}
		}
		kinds, err := input.List(got["kinds"].text)
		if err != nil || strings.Join(kinds, "|") != "send|a,b|007" || got["pool"].text != "2026-01-31" {
			t.Errorf("%s: kinds %q, pool %q, %v", name, kinds, got["pool"].text, err)
		}
	}
	for text, want := range map[string]string{
		"pool:\n": "line 1: pool: has no value", "- a\n": "want one setting per line", "pool: a\n---\npool: b\n": "unexpected second YAML document",
		"pool: J\xfcrgen\n": "line 1: not UTF-8", "": "", "# nothing\n": "",
	} {
		path := filepath.Join(t.TempDir(), "rowlock.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadConfigFile(path, nil, func() []string { return known }); want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// readLabels reads a config file that has only the setting labels.
func readLabels(t *testing.T, value string) (string, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rowlock.yaml")
	if err := os.WriteFile(path, []byte("labels: "+value), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := ReadConfigFile(path, []string{"labels"}, nil)
	return got["labels"].text, err
}

func TestUnboundedConfigFilesAreRefused(t *testing.T) {
	values := randomyaml.Unbounded()
	values[strings.Repeat("[", 60)+"a, b"+strings.Repeat("]", 60)] = "expands" // Each level doubles the quotes.
	for value, want := range values {
		if _, err := readLabels(t, value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: got %v, want %q", value, err, want)
		}
	}
}

func TestConfigFileMergesEachMappingOnce(t *testing.T) {
	got, err := readLabels(t, "{<<: ["+randomyaml.Chain("{a: 1}", "{<<: [*, *]}", 60)+"]}")
	if err != nil || got != "a=1" {
		t.Errorf("got %q and %v, want a=1", got, err)
	}
}

func TestConfigFileSizeIsLimited(t *testing.T) {
	_, err := readLabels(t, strings.Repeat("a", yamlfile.MaxBytes))
	if want := "larger than the limit of 64 MiB"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}
