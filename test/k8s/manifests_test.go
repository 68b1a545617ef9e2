package k8s

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

const deploy = "../../deploy"

// readManifests returns the manifests of a user who has added the template for workers, as worker.yaml.
func readManifests(t *testing.T) map[string]string {
	t.Helper()
	files := readDefaultManifests(t)
	worker, err := os.ReadFile(deploy + "/k8s/worker/deployment.yaml")
	if err != nil {
		t.Fatal(err)
	}
	files["worker.yaml"] = string(worker)
	files["kustomization.yaml"] = strings.Replace(files["kustomization.yaml"], "# - worker/deployment.yaml", "- worker.yaml", 1)
	return files
}

func readDefaultManifests(t *testing.T) map[string]string {
	t.Helper()
	paths, err := filepath.Glob(deploy + "/k8s/*.yaml")
	if err != nil || len(paths) == 0 {
		t.Fatalf("no manifests: %v", err)
	}
	files := map[string]string{}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		files[filepath.Base(path)] = string(text)
	}
	return files
}

func TestManifests(t *testing.T) {
	files := readManifests(t)
	if _, wrong := check(files); len(wrong) > 0 {
		t.Error(wrong)
	}
	for name := range files {
		if name != "kustomization.yaml" && !strings.Contains(files["kustomization.yaml"], "- "+name) {
			t.Errorf("kustomization.yaml doesn't list %s", name)
		}
	}
}

func TestManifestsInstallNoWorkers(t *testing.T) {
	m, _ := check(readDefaultManifests(t))
	if len(m.members) != 1 || len(m.workers) != 0 {
		t.Errorf("got %d StatefulSets and %d Deployments, want only the members", len(m.members), len(m.workers))
	}
}

// TestImage checks that the manifests use the image's user and ports.
func TestImage(t *testing.T) {
	text, err := os.ReadFile(deploy + "/Containerfile")
	if err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("\nUSER %d:%[1]d\n", imageUser); !bytes.Contains(text, []byte(want)) {
		t.Errorf("the Containerfile doesn't have %q", want)
	}
	m, wrong := check(readManifests(t))
	if len(wrong) > 0 {
		t.Fatal("TestManifests fails")
	}
	var ports []string
	for _, p := range m.members[0].Spec.Template.Spec.Containers[0].Ports {
		ports = append(ports, fmt.Sprint(p.ContainerPort))
	}
	if want := "\nEXPOSE " + strings.Join(ports, " ") + "\n"; !bytes.Contains(text, []byte(want)) {
		t.Errorf("the Containerfile doesn't have %q", want)
	}
}

// TestCommandLines checks that rowlock accepts the containers' arguments. It appends --help, so that they are parsed but nothing runs.
func TestCommandLines(t *testing.T) {
	m, wrong := check(readManifests(t))
	if len(wrong) > 0 {
		t.Fatal("TestManifests fails")
	}
	if slices.Contains(m.members[0].Spec.Template.Spec.Containers[0].Args, "--insecure") {
		t.Error("the members are open to all")
	}
	program := buildProgram(t)
	for _, c := range []corev1.Container{
		m.members[0].Spec.Template.Spec.Containers[0], m.workers[0].Spec.Template.Spec.Containers[0],
	} {
		t.Run(c.Args[0], func(t *testing.T) {
			if c.Command != nil || c.Image != "rowlock:"+loadChart(t).AppVersion() {
				t.Errorf("the container runs %s %v", c.Image, c.Command)
			}
			if err := parses(t, program, c.Args); err != nil {
				t.Error(err)
			}
			for _, bad := range []string{"--no-such-flag=1", c.Args[len(c.Args)-1] + "?"} {
				if err := parses(t, program, append(c.Args[:len(c.Args):len(c.Args)], bad)); err == nil {
					t.Errorf("it also takes %s", bad)
				}
			}
		})
	}
}

// programPath is where rowlock is built, at most once.
var programPath string

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "rowlock-k8s-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	programPath = filepath.Join(dir, "rowlock")
	return m.Run()
}

var built = sync.OnceValue(func() error {
	if path := os.Getenv("ROWLOCK_BINARY"); path != "" {
		programPath = path
		return nil
	}
	command := exec.Command("go", "build", "-trimpath", "-o", programPath, "./cmd/rowlock")
	command.Dir, command.Env = "../..", append(os.Environ(), "CGO_ENABLED=0")
	if out, err := command.CombinedOutput(); err != nil {
		return fmt.Errorf("build: %w\n%s", err, out)
	}
	return nil
})

// buildProgram builds rowlock if necessary and returns its path.
func buildProgram(t *testing.T) string {
	t.Helper()
	if err := built(); err != nil {
		t.Fatal(err)
	}
	return programPath
}

var variables = strings.NewReplacer("$(POD_NAME)", "rowlock-0", "$(POD_NAMESPACE)", "rowlock")

// parses returns an error unless rowlock accepts the arguments.
func parses(t *testing.T, program string, args []string) error {
	t.Helper()
	var line []string
	for _, arg := range args {
		line = append(line, variables.Replace(arg))
	}
	help := exec.CommandContext(t.Context(), program, append(line, "--help")...)
	help.Env = []string{}
	out, err := help.CombinedOutput()
	if err != nil {
		return fmt.Errorf("rowlock %s: %w\n%s", strings.Join(line, " "), err, out)
	}
	command := args
	if i := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }); i >= 0 {
		command = args[:i]
	}
	if out, err = exec.CommandContext(t.Context(), program, append([]string{"help"}, command...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("rowlock help %s: %w\n%s", command, err, out)
	}
	for name := range flagsOf(corev1.Container{Args: args}) {
		if !regexp.MustCompile(`(?m)^ +(-., )?` + name + `\b`).Match(out) {
			return fmt.Errorf("rowlock help %s doesn't know %s", command, name)
		}
	}
	return nil
}

// TestMutations introduces one mistake at a time into the manifests. The checks must report each.
func TestMutations(t *testing.T) {
	good := readManifests(t)
	for _, c := range mutations {
		t.Run(c.file+"/"+c.old, func(t *testing.T) {
			if n := strings.Count(good[c.file], c.old); n == 0 {
				t.Fatal("the file doesn't have it")
			}
			files := maps.Clone(good)
			files[c.file] = strings.Replace(files[c.file], c.old, c.new, 1)
			_, wrong := check(files)
			if !strings.Contains(wrong.String(), c.want) {
				t.Errorf("as %q: want a problem with %q, got %q", c.new, c.want, wrong)
			}
		})
	}
}

// TestStoppedMember checks that the pod for working on a stopped member's files is valid, and matches the members' pods.
func TestStoppedMember(t *testing.T) {
	text, err := os.ReadFile(deploy + "/k8s/stopped-member/pod.yaml")
	if err != nil {
		t.Fatal(err)
	}
	objects, wrong := build(map[string]string{"pod.yaml": string(text), "kustomization.yaml": "resources: [pod.yaml]"})
	if len(objects) != 1 || len(wrong) > 0 {
		t.Fatalf("%d objects, %s", len(objects), wrong)
	}
	pod, ok := objects[0].(*corev1.Pod)
	if !ok {
		t.Fatalf("it is a %T", objects[0])
	}
	wrong = append(validate(pod), restricted(pod.Name, &corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec})...)
	if len(wrong) > 0 {
		t.Error(wrong)
	}
	m, wrong := check(readManifests(t))
	if len(wrong) > 0 {
		t.Fatal("TestManifests fails")
	}
	set := m.members[0]
	member, own := set.Spec.Template.Spec, pod.Spec
	if pod.Namespace != m.namespaces[0].Name || own.RestartPolicy != corev1.RestartPolicyNever || own.Containers[0].Image != member.Containers[0].Image ||
		!reflect.DeepEqual(own.SecurityContext, member.SecurityContext) || !reflect.DeepEqual(own.Containers[0].VolumeMounts[0], member.Containers[0].VolumeMounts[0]) {
		t.Error("it isn't like the members' pods")
	}
	if claim := own.Volumes[0].PersistentVolumeClaim; claim == nil || claim.ClaimName != set.Spec.VolumeClaimTemplates[0].Name+"-"+set.Name+"-2" {
		t.Errorf("its volume is %+v", claim)
	}
	if err := parses(t, buildProgram(t), own.Containers[0].Args); err != nil {
		t.Error(err)
	}
}
