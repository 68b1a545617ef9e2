//go:build system

package compat

import (
	"encoding/json"
	"os"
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

// TestReleasedNames checks that the commands, flags, variables, metrics, routes and chart values
// that the last release documented are still documented. Other tests generate those pages from the
// program. ROWLOCK_TEST_RELEASE=1 rewrites the list.
func TestReleasedNames(t *testing.T) {
	const list = "testdata/released-names.txt"
	current := slices.Concat(
		commandNames(t),
		namesInPage(t, "variable", "configuration.md", `(?m)^\|.*?(ROWLOCK_\w+)`),
		namesInPage(t, "metric", "METRICS.md", "(?m)^\\| `(\\w+_\\w+)"),
		routeNames(t),
		chartNames(t),
	)
	slices.Sort(current)
	current = slices.Compact(current)
	if os.Getenv("ROWLOCK_TEST_RELEASE") != "" {
		if err := os.WriteFile(list, []byte(strings.Join(current, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	released := strings.Split(strings.TrimSpace(string(readFile(t, list))), "\n")
	if len(released) < 1000 {
		t.Fatalf("%s lists only %d names", list, len(released))
	}
	for _, name := range released {
		if _, found := slices.BinarySearch(current, name); !found {
			t.Errorf("%s is gone: restore it, or write an upgrade step and delete it from %s", name, list)
		}
	}
}

// commandNames returns each command, and each flag after its command. Common flags follow "rowlock".
func commandNames(t *testing.T) (names []string) {
	heading := regexp.MustCompile(`^#+ (rowlock .*)`)
	flag := regexp.MustCompile(`-[\w-]+`)
	command := "rowlock"
	for line := range strings.Lines(string(readFile(t, "../../docs/reference/commands.md"))) {
		if match := heading.FindStringSubmatch(line); match != nil {
			command = match[1]
			names = append(names, "command "+command)
		}
		if strings.HasPrefix(line, "| `-") {
			for _, name := range flag.FindAllString(strings.Split(line, "|")[1], -1) {
				names = append(names, "command "+command+" "+name)
			}
		}
	}
	return names
}

func namesInPage(t *testing.T, kind, page, pattern string) (names []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(readFile(t, "../../docs/"+page), -1) {
		names = append(names, kind+" "+string(match[1]))
	}
	return names
}

// routeNames returns each HTTP route, and each query parameter after its route.
func routeNames(t *testing.T) (names []string) {
	var api struct {
		Paths map[string]map[string]struct {
			Parameters []struct{ Name, In string }
		}
	}
	if err := json.Unmarshal(readFile(t, "../../rpc/gateway/rowlock.swagger.json"), &api); err != nil {
		t.Fatal(err)
	}
	for path, methods := range api.Paths {
		for method, route := range methods {
			name := "route " + strings.ToUpper(method) + " " + path
			names = append(names, name)
			for _, parameter := range route.Parameters {
				if parameter.In == "query" {
					names = append(names, name+" "+parameter.Name)
				}
			}
		}
	}
	return names
}

func chartNames(t *testing.T) []string {
	var values map[string]any
	if err := yaml.Unmarshal(readFile(t, "../../deploy/helm/values.yaml"), &values); err != nil {
		t.Fatal(err)
	}
	return keyPaths("chart ", values)
}

func keyPaths(prefix string, values map[string]any) (paths []string) {
	for key, value := range values {
		nested, _ := value.(map[string]any)
		paths = append(paths, prefix+key)
		paths = append(paths, keyPaths(prefix+key+".", nested)...)
	}
	return paths
}
