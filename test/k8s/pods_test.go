package k8s

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// everyPod holds the values that add the optional pods.
const everyPod = "config: {}\nrecovery: {args: [check]}\n"

// chartObject is a rendered object of any kind.
type chartObject struct {
	Kind     string
	Metadata metav1.ObjectMeta
	Spec     struct {
		corev1.PodSpec
		Template    *corev1.PodTemplateSpec
		JobTemplate *batchv1.JobTemplateSpec
	}
}

func renderObjects(t *testing.T, values string) (objects []chartObject) {
	t.Helper()
	files, err := render(t, values)
	if err != nil {
		t.Fatal(err)
	}
	delete(files, "NOTES.txt")
	for name, text := range files {
		for document := range strings.SplitSeq(text, "\n---\n") {
			if _, err := yaml.YAMLToJSONStrict([]byte(document)); err != nil { // finds duplicate keys
				t.Fatalf("%s: %v", name, err)
			}
			var object chartObject
			if err := yaml.Unmarshal([]byte(document), &object); err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			objects = append(objects, object)
		}
	}
	return objects
}

// renderPods returns every pod and pod template of the chart, by the name of its object.
func renderPods(t *testing.T, values string) map[string]corev1.PodTemplateSpec {
	t.Helper()
	pods := map[string]corev1.PodTemplateSpec{}
	for _, o := range renderObjects(t, everyPod+values) {
		switch {
		case o.Kind == "Pod":
			pods[o.Metadata.Name] = corev1.PodTemplateSpec{ObjectMeta: o.Metadata, Spec: o.Spec.PodSpec}
		case o.Spec.Template != nil:
			pods[o.Metadata.Name] = *o.Spec.Template
		case o.Spec.JobTemplate != nil:
			pods[o.Metadata.Name] = o.Spec.JobTemplate.Spec.Template
		}
	}
	if len(pods) < 8 {
		t.Fatalf("got %d pods, want those of the members, a pool, three Jobs, the CronJob, the test and the recovery", len(pods))
	}
	return pods
}

// documentedValues returns the first YAML block under a heading of the chart's README.
func documentedValues(t *testing.T, heading string) string {
	t.Helper()
	readme, err := os.ReadFile(deploy + "/helm/README.md")
	if err != nil {
		t.Fatal(err)
	}
	block := regexp.MustCompile("(?s)## " + heading + "\n.*?```yaml\n(.*?)```").FindSubmatch(readme)
	if block == nil {
		t.Fatalf("the README has no values under %q", heading)
	}
	return string(block[1])
}

func TestEveryPodGetsLabelsAndResources(t *testing.T) {
	for name, pod := range renderPods(t, documentedValues(t, "Troubleshooting")) {
		if pod.Labels["team"] != "shop" {
			t.Errorf("%s has the labels %v", name, pod.Labels)
		}
		for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
			if len(c.Resources.Limits) != 2 || len(c.Resources.Requests) != 2 {
				t.Errorf("%s/%s has %v, want requests and limits for CPU and memory", name, c.Name, c.Resources)
			}
		}
	}
}

func TestEveryObjectGetsCommonLabels(t *testing.T) {
	const values = everyPod + `
commonLabels: {team: shop}
rollout: {admissionPolicy: true}
serviceMonitor: {enabled: true}
prometheusRule: {enabled: true}
dashboards: {enabled: true}
workers:
  - {name: a, queues: [a], http: b, autoscale: {maxReplicas: 2}}
  - {name: b, queues: [b], http: b, autoscale: {by: cpu, maxReplicas: 2}}
`
	for _, issuer := range []string{"", "tls: {certManager: {enabled: true, issuerRef: {name: a}}}"} {
		for _, o := range renderObjects(t, values+issuer) {
			if o.Metadata.Labels["team"] != "shop" {
				t.Errorf("%s %s has the labels %v", o.Kind, o.Metadata.Name, o.Metadata.Labels)
			}
			if job := o.Spec.JobTemplate; job != nil && job.Labels["team"] != "shop" {
				t.Errorf("the Jobs of %s have the labels %v", o.Metadata.Name, job.Labels)
			}
		}
	}
}

func TestPoolsOverrideSharedValues(t *testing.T) {
	pods := renderPods(t, `
commonLabels: {team: shop}
workerDefaults: {resources: {limits: {cpu: 1, memory: 1Gi}}}
workers:
  - {name: a, queues: [a], http: b, podLabels: {team: mail}, resources: {limits: {cpu: 3}}}
  - {name: b, queues: [b], http: b}
`)
	for name, want := range map[string][]string{"rowlock-a": {"mail", "3", "1Gi"}, "rowlock-b": {"shop", "1", "1Gi"}} {
		limits := pods[name].Spec.Containers[0].Resources.Limits
		got := []string{pods[name].Labels["team"], limits.Cpu().String(), limits.Memory().String()}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
}

func TestOpenShiftChoosesEveryPodsUser(t *testing.T) {
	values := documentedValues(t, "OpenShift")
	if strings.Contains(values, "null") {
		t.Error("the values rely on null, which Helm 4 ignores in a parent chart")
	}
	for name, pod := range renderPods(t, values) {
		security := pod.Spec.SecurityContext
		if security.RunAsUser != nil || security.RunAsGroup != nil || security.FSGroup != nil || security.RunAsNonRoot == nil {
			t.Errorf("%s has %v", name, security)
		}
	}
}

func TestEveryPodUsesTheDigest(t *testing.T) {
	digest := "sha256:" + strings.Repeat("a", 64)
	for name, pod := range renderPods(t, "image: {tag: v1, digest: '"+digest+"'}") {
		if got := pod.Spec.Containers[0].Image; got != "rowlock:v1@"+digest {
			t.Errorf("%s has the image %s", name, got)
		}
	}
}

func TestAffinity(t *testing.T) {
	const values = `
affinity:
  nodeAffinity: &nodes
    requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: ssd, operator: Exists}]}]}
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack}]
    preferredDuringSchedulingIgnoredDuringExecution: [{weight: 1, podAffinityTerm: {topologyKey: room}}]
workers: [{name: a, queues: [a], http: b, affinity: {nodeAffinity: *nodes}}]
`
	for mode, required := range map[string]int{"soft": 1, "hard": 2} {
		pods := renderPods(t, values+"antiAffinity: "+mode)
		for name, pod := range pods {
			affinity := pod.Spec.Affinity
			if affinity == nil || affinity.NodeAffinity == nil || (affinity.PodAntiAffinity != nil) != (name == "rowlock") {
				t.Fatalf("%s: %s has %v", mode, name, affinity)
			}
		}
		terms := pods["rowlock"].Spec.Affinity.PodAntiAffinity
		if len(terms.RequiredDuringSchedulingIgnoredDuringExecution) != required || len(terms.PreferredDuringSchedulingIgnoredDuringExecution) != 1 {
			t.Errorf("%s: the members have %v", mode, terms)
		}
	}
}

func TestProbeTimings(t *testing.T) {
	pods := renderPods(t, `
probes: {startup: {failureThreshold: 360}, liveness: {timeoutSeconds: 9}, readiness: {initialDelaySeconds: 7}}
workers: [{name: a, queues: [a], http: b, probes: {readiness: {periodSeconds: 8}}}]
`)
	member := pods["rowlock"].Spec.Containers[0]
	worker := pods["rowlock-a"].Spec.Containers[0]
	for probe, want := range map[*corev1.Probe][4]int32{
		member.StartupProbe:   {0, 5, 5, 360},
		member.LivenessProbe:  {0, 10, 9, 3},
		member.ReadinessProbe: {7, 2, 2, 3},
		worker.ReadinessProbe: {0, 8, 2, 2},
	} {
		got := [4]int32{probe.InitialDelaySeconds, probe.PeriodSeconds, probe.TimeoutSeconds, probe.FailureThreshold}
		if got != want {
			t.Errorf("%s: got %v, want %v", probe.HTTPGet.Path, got, want)
		}
	}
}
