//go:build system

package compat

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// checkReleased fails for each name in a list in testdata that no longer exists. ROWLOCK_TEST_RELEASE=1 rewrites the list.
func checkReleased(t *testing.T, list string, current []string) {
	t.Helper()
	slices.Sort(current)
	path := filepath.Join("testdata", list)
	if os.Getenv("ROWLOCK_TEST_RELEASE") != "" {
		if err := os.WriteFile(path, []byte(strings.Join(slices.Compact(slices.Clone(current)), "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	released := strings.Split(strings.TrimSpace(string(readFile(t, path))), "\n")
	if len(released) < 50 {
		t.Fatalf("%s lists only %d names", list, len(released))
	}
	for _, name := range released {
		if _, found := slices.BinarySearch(current, name); !found {
			t.Errorf("released, but no longer exists: %s", name)
		}
	}
}

func TestReleasedChartValues(t *testing.T) {
	var values map[string]any
	if err := yaml.Unmarshal(readFile(t, "../../deploy/helm/values.yaml"), &values); err != nil {
		t.Fatal(err)
	}
	checkReleased(t, "released-chart-values.txt", keyPaths("", values))
}

func keyPaths(prefix string, values map[string]any) (paths []string) {
	for key, value := range values {
		nested, _ := value.(map[string]any)
		paths = append(append(paths, prefix+key), keyPaths(prefix+key+".", nested)...)
	}
	return paths
}

// TestReleasedMetricsAndVariables reads the reference pages, which other tests generate from the program.
func TestReleasedMetricsAndVariables(t *testing.T) {
	find := func(page, pattern string) (names []string) {
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(readFile(t, "../../docs/"+page), -1) {
			names = append(names, string(match[1]))
		}
		return names
	}
	checkReleased(t, "released-metrics.txt", find("METRICS.md", "(?m)^\\| `(\\w+_\\w+)"))
	checkReleased(t, "released-variables.txt", find("configuration.md", `(?m)^\|.*?(ROWLOCK_\w+)`))
}
