//go:build system

package release

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These tests read the packaging. `make systemd-test` runs it.

const (
	serverUnit = "deploy/rowlock.service"
	workerUnit = "deploy/rowlock-worker@.service"
)

// unitValues returns the values of the settings whose names match the pattern, without prefixes such as - and +.
func unitValues(t *testing.T, unit, pattern string) (values []string) {
	t.Helper()
	for _, match := range regexp.MustCompile(`(?m)^`+pattern+`=[-+]*(.*)$`).FindAllStringSubmatch(read(t, unit), -1) {
		values = append(values, match[1])
	}
	if len(values) == 0 {
		t.Errorf("%s has no %s=", unit, pattern)
	}
	return values
}

func TestWorkerStopsBeforeTheServer(t *testing.T) {
	if after := strings.Fields(strings.Join(unitValues(t, workerUnit, "After"), " ")); !slices.Contains(after, "rowlock.service") {
		t.Errorf("got After=%v, want rowlock.service: a reboot would repeat the tasks that finish during the shutdown", after)
	}
}

func TestUnitsOutliveAProgramWithoutMemory(t *testing.T) {
	for _, unit := range []string{serverUnit, workerUnit} {
		if got := unitValues(t, unit, "OOMPolicy"); !slices.Equal(got, []string{"continue"}) {
			t.Errorf("%s: got OOMPolicy=%v, want continue", unit, got)
		}
	}
}

func TestUnitsRunOnAMinimalSystem(t *testing.T) {
	available := []string{"rowlock", "sh", "chown"} // from this package, and from Debian's essential ones
	for _, unit := range []string{serverUnit, workerUnit} {
		for _, command := range unitValues(t, unit, `Exec\w+`) {
			if program, _, _ := strings.Cut(command, " "); !slices.Contains(available, program) {
				t.Errorf("%s runs %s, want one of %v", unit, program, available)
			}
		}
	}
}

func TestPackageCreatesWritablePaths(t *testing.T) {
	script := comment.ReplaceAllString(read(t, "deploy/debian/postinst"), "")
	for _, path := range unitValues(t, serverUnit, "ReadWritePaths") {
		variable := regexp.MustCompile(`(?m)^(\w+)=` + regexp.QuoteMeta(path) + `$`).FindStringSubmatch(script)
		if variable == nil || !regexp.MustCompile(`install -d -o rowlock .*\$`+variable[1]).MatchString(script) {
			t.Errorf("postinst does not create %s for the user rowlock, and the sandbox forbids the server to", path)
		}
	}
}

func TestManualPlacesCredentials(t *testing.T) {
	manual := read(t, "deploy/README.md")
	for _, want := range append(unitValues(t, serverUnit, "EnvironmentFile"), "AWS_SECRET_ACCESS_KEY=", "token-file: /etc/rowlock/") {
		if !strings.Contains(manual, want) {
			t.Errorf("deploy/README.md lacks %s", want)
		}
	}
}

// TestGuestFollowsTheManual checks that the virtual machine runs exactly the package's sections that have commands.
func TestGuestFollowsTheManual(t *testing.T) {
	var run, documented []string
	for _, match := range regexp.MustCompile(` manual '([^']+)'\n`).FindAllStringSubmatch(read(t, "test/systemd/guest.sh"), -1) {
		run = append(run, match[1])
	}
	chapter, _, _ := strings.Cut(read(t, "deploy/README.md"), "\n## Container image\n")
	for _, section := range strings.Split(chapter, "\n### ")[1:] {
		if heading, text, _ := strings.Cut(section, "\n"); strings.Contains(text, "```sh\n") {
			documented = append(documented, heading)
		}
	}
	slices.Sort(run)
	slices.Sort(documented)
	if run = slices.Compact(run); len(run) == 0 || !slices.Equal(run, documented) {
		t.Errorf("guest.sh runs the sections %q, want %q", run, documented)
	}
}

func TestPackageScriptsParse(t *testing.T) {
	for _, path := range trackedFiles(t, "deploy/debian/p*", "test/systemd/guest.sh", "test/systemd/send", ".ci/systemd") {
		if out, err := exec.CommandContext(t.Context(), "bash", "-n", filepath.Join(root, path)).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", path, err, out)
		}
	}
}

// TestChartAcceptsAParentsValues checks the values that Helm passes to a dependency, which the schema would otherwise refuse.
func TestChartAcceptsAParentsValues(t *testing.T) {
	var schema struct{ Properties map[string]any }
	if err := json.Unmarshal([]byte(read(t, "deploy/helm/values.schema.json")), &schema); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"enabled", "global"} {
		if schema.Properties[name] == nil {
			t.Errorf("values.schema.json lacks %s", name)
		}
	}
}
