package k8s

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

var update = flag.Bool("update", false, "regenerate the manifests in deploy/k8s")

// rendered maps each manifest in deploy/k8s to the chart template that generates it.
var rendered = map[string]string{
	"members.yaml": "members.yaml", "services.yaml": "services.yaml", "disruption.yaml": "disruption.yaml", "network.yaml": "network.yaml",
	"worker/deployment.yaml": "worker.yaml", "account.yaml": "account.yaml", "cert-manager/certificate.yaml": "certificate.yaml", "monitoring/monitoring.yaml": "monitoring.yaml",
	"stopped-member/pod.yaml": "stopped-member.yaml", "admission/policy.yaml": "admission.yaml",
}

func loadChart(t *testing.T) *chart.Chart {
	t.Helper()
	c, err := loader.Load(deploy + "/helm")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// render renders the chart with the given YAML values, and returns the output of each template.
// Unless the values list workers, it adds the pool of the plain manifests.
func render(t *testing.T, values string) (map[string]string, error) {
	t.Helper()
	given, err := common.ReadValues([]byte(values))
	if err != nil {
		t.Fatal(err)
	}
	if given["workers"] == nil {
		plain, err := common.ReadValuesFile("testdata/manifests.yaml")
		if err != nil {
			t.Fatal(err)
		}
		given["workers"] = plain["workers"]
	}

	c := loadChart(t)
	capabilities := common.DefaultCapabilities.Copy()
	all, err := util.ToRenderValues(c, given, common.ReleaseOptions{Name: "rowlock", Namespace: "rowlock", IsInstall: true}, capabilities)
	if err != nil {
		return nil, err // the schema rejects the values
	}
	texts, err := engine.Render(c, all)
	files := map[string]string{}
	for name, text := range texts {
		if text = strings.TrimSpace(text); text != "" {
			files[strings.TrimPrefix(name, "rowlock/templates/")] = text + "\n"
		}
	}
	return files, err
}

// TestRendered checks that the plain manifests equal the chart's output.
func TestRendered(t *testing.T) {
	values, err := os.ReadFile("testdata/manifests.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"prometheus/rowlock.rules.yaml", "grafana/rowlock-cluster.json", "grafana/rowlock-queues.json"} {
		original, err := os.ReadFile(filepath.Join(deploy, file))
		if err != nil {
			t.Fatal(err)
		}
		copied := filepath.Join(deploy, "helm/files", filepath.Base(file)) // a chart cannot read files outside its directory
		if *update {
			if err := os.WriteFile(copied, original, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if text, err := os.ReadFile(copied); err != nil || !bytes.Equal(text, original) {
			t.Errorf("the chart has another %s than deploy: make manifests (%v)", file, err)
		}
	}
	files, err := render(t, string(values))
	if err != nil {
		t.Fatal(err)
	}
	for manifest, template := range rendered {
		path := filepath.Join(deploy, "k8s", manifest)
		if *update {
			if err := os.WriteFile(path, []byte(files[template]), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if text, err := os.ReadFile(path); err != nil || string(text) != files[template] || len(text) == 0 {
			t.Errorf("%s isn't what the chart's %s makes: change the chart, then 'make manifests' (%v)", manifest, template, err)
		}
	}
}

func TestLint(t *testing.T) {
	for _, m := range lint.RunAll(deploy+"/helm", map[string]any{}, "rowlock", lint.WithKubeVersion(&common.DefaultCapabilities.KubeVersion)).Messages {
		if m.Severity >= support.WarningSev {
			t.Errorf("%s", m)
		}
	}
}

// TestArgoSyncEnds checks that Argo CD applies everything in one step, and waits only for hooks that have a deadline.
func TestArgoSyncEnds(t *testing.T) {
	files, err := render(t, "{rollout: {admissionPolicy: true}, config: {}}")
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		if step := regexp.MustCompile(`sync-wave|(?i)/hook: "?(pre|post)`).FindString(text); step != "" {
			t.Errorf("%s adds a step to the sync: %s", name, step)
		}
		if got, want := strings.Count(text, "activeDeadlineSeconds:"), strings.Count(text, "argoproj.io/hook:"); got != want {
			t.Errorf("%s has %d deadlines, want %d", name, got, want)
		}
	}
}

// chartValues holds realistic sets of values. The output for each must pass the same checks as the plain manifests.
var chartValues = map[string]string{
	"default":          "",
	"insecure":         "insecure: true",
	"hard":             "{antiAffinity: hard, priorityClassName: high, nodeSelector: {disk: ssd}, tolerations: [{key: a, operator: Exists}], imagePullSecrets: [registry]}",
	"five":             "{replicaCount: 5, bootstrapExpect: 5}",
	"turning on":       "acceptUnsecured: true",
	"own secrets":      "{tls: {existingSecret: a, requireClientCert: true}, auth: {existingSecret: b, existingSecretKey: c}}",
	"backup":           "backup: {to: 's3://bucket/a', archiveTo: 's3://bucket/b', existingSecret: s3}",
	"open to others":   "networkPolicy: {clients: [{namespaceSelector: {}}], scrapers: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]}",
	"extra":            "{extraArgs: [--pprof], extraEnv: [{name: A, value: b}], extraEnvFrom: [{configMapRef: {name: c}}], extraVolumes: [{name: v, emptyDir: {}}], extraVolumeMounts: [{name: v, mountPath: /v}], podLabels: {team: a}, podAnnotations: {x: z}}",
	"followed by hand": "followReplicas: false",
	"own storage":      "persistence: {size: 100Gi, storageClass: ssd}",
	"a worker by URL":  "workers: [{name: worker, queues: [a, 'b-*=2'], http: 'http://handler/', autoscaled: true, extraArgs: [--pool=x], podAnnotations: {x: z}, extraEnv: [{name: A, value: b}]}]",
	"a program":        `workers: [{name: worker, queues: [a], exec: 'cat "$HOME"', image: my/image, tokenSecret: mine, gracePeriodSeconds: 60}]`,
}

func TestChartValues(t *testing.T) {
	plain := readManifests(t)
	program := buildProgram(t)
	for name, values := range chartValues {
		t.Run(name, func(t *testing.T) {
			files, err := render(t, values)
			if err != nil {
				t.Fatal(err)
			}
			set := maps.Clone(plain)
			for manifest := range plain {
				if slices.Contains(slices.Collect(maps.Values(rendered)), manifest) { // its template has the same name
					set[manifest] = files[manifest]
					if files[manifest] == "" { // the values disable this template
						delete(set, manifest)
						set["kustomization.yaml"] = strings.Replace(set["kustomization.yaml"], "  - "+manifest+"\n", "", 1)
					}
				}
			}
			m, wrong := check(set)
			if len(wrong) > 0 {
				t.Fatal(wrong)
			}
			for _, c := range []corev1.Container{m.members[0].Spec.Template.Spec.Containers[0], m.workers[0].Spec.Template.Spec.Containers[0]} {
				if err := parses(t, program, c.Args); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// TestChartScalesWithoutKEDA checks the autoscalers that scale a pool by queue metrics or by CPU.
func TestChartScalesWithoutKEDA(t *testing.T) {
	for by, want := range map[string]autoscalingv2.MetricSourceType{"metrics": autoscalingv2.ExternalMetricSourceType, "cpu": autoscalingv2.ResourceMetricSourceType} {
		files, err := render(t, "workers: [{name: mail, queues: [mail, bulk=2], concurrency: 8, http: 'http://mail/', autoscale: {by: "+by+", maxReplicas: 20}}]")
		if err != nil {
			t.Fatal(err)
		}
		objects, wrong := build(map[string]string{"a.yaml": files["scaling.yaml"], "b.yaml": files["worker.yaml"], "kustomization.yaml": "{resources: [a.yaml, b.yaml], namespace: rowlock}"})
		if len(objects) != 2 || len(wrong) > 0 {
			t.Fatalf("%d objects, %s", len(objects), wrong)
		}
		var scaler *autoscalingv2.HorizontalPodAutoscaler
		for _, o := range objects {
			wrong = append(wrong, validate(o)...)
			if h, ok := o.(*autoscalingv2.HorizontalPodAutoscaler); ok {
				scaler = h
			}
		}
		if len(wrong) > 0 || scaler == nil || scaler.Spec.ScaleTargetRef.Name != "rowlock-mail" || scaler.Spec.MaxReplicas != 20 ||
			scaler.Spec.Metrics[0].Type != want || strings.Contains(files["worker.yaml"], "replicas:") || strings.Contains(files["worker.yaml"], "SCALER_TOKEN") {
			t.Errorf("%s: %s\n%s", by, wrong, files["scaling.yaml"])
		}
		if e := scaler.Spec.Metrics[0].External; e != nil {
			names := e.Metric.Selector.MatchExpressions[0].Values
			if !slices.Equal(names, []string{"mail", "bulk"}) || e.Target.AverageValue.Value() != 8 {
				t.Errorf("it scales by %+v", e)
			}
		}
	}
}

// TestChartDashboards checks that both dashboards of deploy/grafana are rendered with the label that Grafana's sidecar selects.
func TestChartDashboards(t *testing.T) {
	files, err := render(t, "dashboards: {enabled: true, annotations: {grafana_folder: Rowlock}}")
	if err != nil {
		t.Fatal(err)
	}
	objects, wrong := build(map[string]string{"a.yaml": files["dashboards.yaml"], "kustomization.yaml": "resources: [a.yaml]"})
	if len(objects) != 2 || len(wrong) > 0 {
		t.Fatalf("%d objects, %s", len(objects), wrong)
	}
	for _, o := range objects {
		m := o.(*corev1.ConfigMap)
		if m.Labels["grafana_dashboard"] != "1" || m.Annotations["grafana_folder"] != "Rowlock" || len(m.Data) != 1 {
			t.Errorf("%s has labels %v, annotations %v and %d files", m.Name, m.Labels, m.Annotations, len(m.Data))
		}
		for name, text := range m.Data {
			original, err := os.ReadFile(filepath.Join(deploy, "grafana", name))
			if err != nil || text != strings.TrimSpace(string(original)) {
				t.Errorf("%s isn't that of deploy/grafana (%v)", name, err)
			}
		}
	}
}

// TestChartNamespace checks that every object is in the release's namespace, which 'helm template' does not add by itself.
func TestChartNamespace(t *testing.T) {
	files, err := render(t, `{serviceMonitor: {enabled: true}, prometheusRule: {enabled: true}, dashboards: {enabled: true}, recovery: {args: [check]},
  tls: {certManager: {enabled: true, issuerRef: {name: a}}}, workers: [{name: a, queues: [a], http: b, autoscale: {maxReplicas: 2}},
  {name: b, queues: [b], http: b, autoscale: {by: cpu, maxReplicas: 2}}]}`)
	if err != nil {
		t.Fatal(err)
	}
	defaults, err := render(t, "")
	if err != nil {
		t.Fatal(err)
	}
	files["generated credentials"] = defaults["credentials.yaml"]
	delete(files, "NOTES.txt")
	for name, text := range files {
		for document := range strings.SplitSeq(text, "\n---\n") {
			var object struct {
				Kind     string
				Metadata struct{ Namespace string }
			}
			if err := yaml.Unmarshal([]byte(document), &object); err != nil || object.Metadata.Namespace != "rowlock" {
				t.Errorf("%s: got %+v (%v), want the namespace rowlock", name, object, err)
			}
		}
	}
}

// TestChartTest checks that the pod of `helm test` is valid, and that rowlock accepts its arguments.
func TestChartTest(t *testing.T) {
	files, err := render(t, "")
	if err != nil {
		t.Fatal(err)
	}
	objects, wrong := build(map[string]string{"a.yaml": files["tests/status.yaml"], "kustomization.yaml": "{resources: [a.yaml], namespace: rowlock}"})
	if len(objects) != 1 || len(wrong) > 0 {
		t.Fatalf("%d objects, %s", len(objects), wrong)
	}
	pod := objects[0].(*corev1.Pod)
	if wrong := append(validate(pod), restricted(pod.Name, &corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec})...); len(wrong) > 0 {
		t.Error(wrong)
	}
	if err := parses(t, buildProgram(t), pod.Spec.Containers[0].Args); err != nil {
		t.Error(err)
	}
}

// TestChartClientCertificates checks that every client in the chart has a certificate when the members require one.
func TestChartClientCertificates(t *testing.T) {
	const pool = "{serviceMonitor: {enabled: true}, workers: [{name: mail, queues: [mail], http: 'http://mail/', autoscale: {maxReplicas: 2}}], tls: {requireClientCert: "
	for values, secret := range map[string]string{pool + "false}}": "", pool + "true}}": "rowlock-client-tls", pool + "true, clientSecret: mine}}": "mine"} {
		files, err := render(t, values)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{"worker.yaml", "scaling.yaml", "monitoring.yaml"} {
			shown := strings.Contains(files[file], "key: tls.crt") && strings.Contains(files[file], "key: tls.key")
			if shown != (secret != "") || !strings.Contains(files[file], "name: "+secret) {
				t.Errorf("%s: %s has no certificate of %q, or one that nobody asks for:\n%s", values, file, secret, files[file])
			}
		}
	}
}

// TestAdapterRule checks that the documented prometheus-adapter rule uses a label that the series also have without the Prometheus
// Operator.
func TestAdapterRule(t *testing.T) {
	readme, err := os.ReadFile(deploy + "/helm/README.md")
	if err != nil {
		t.Fatal(err)
	}
	rule := regexp.MustCompile(`seriesQuery: 'rowlock_queue_tasks\{(\w+)!=""\}'\n +resources: \{overrides: \{(\w+): \{resource: namespace\}\}\}`).FindSubmatch(readme)
	if rule == nil || !bytes.Equal(rule[1], rule[2]) {
		t.Fatalf("the README's rule is %q", rule)
	}
	text, err := os.ReadFile(deploy + "/prometheus/scrape.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var config struct {
		Jobs []struct {
			Relabel []map[string]string `json:"relabel_configs"`
		} `json:"scrape_configs"`
	}
	if err := yaml.Unmarshal(text, &config); err != nil {
		t.Fatal(err)
	}
	for _, job := range config.Jobs {
		if !slices.ContainsFunc(job.Relabel, func(r map[string]string) bool { return r["target_label"] == string(rule[1]) && r["replacement"] != "" }) {
			t.Errorf("scrape.yaml gives no label %s", rule[1])
		}
	}
}

// TestChartAsDependency renders the chart as a dependency of an application's chart, as the README describes.
func TestChartAsDependency(t *testing.T) {
	readme, err := os.ReadFile(deploy + "/helm/README.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```yaml\n(dependencies:.*?)```.*?```yaml\n(.*?)```").FindStringSubmatch(string(readme))
	if blocks == nil {
		t.Fatal("the README shows no dependency")
	}
	for _, enabled := range []string{"true", "false"} {
		shop := &chart.Chart{Metadata: &chart.Metadata{Name: "shop"}}
		if err := yaml.Unmarshal([]byte(blocks[1]), shop.Metadata); err != nil {
			t.Fatal(err)
		}
		shop.AddDependency(loadChart(t))
		given, err := common.ReadValues([]byte(strings.Replace(blocks[2], "enabled: true", "enabled: "+enabled, 1)))
		if err != nil {
			t.Fatal(err)
		}
		if err := chartutil.ProcessDependencies(shop, given); err != nil {
			t.Fatal(err)
		}
		all, err := util.ToRenderValues(shop, given, common.ReleaseOptions{Name: "shop", Namespace: "shop", IsInstall: true}, nil)
		if err != nil {
			t.Fatal(err)
		}
		files, err := engine.Render(shop, all)
		if err != nil {
			t.Fatal(err)
		}
		services := files["shop/charts/rowlock/templates/services.yaml"]
		if got := strings.Contains(services, "\n  name: shop-rowlock\n"); got != (enabled == "true") {
			t.Errorf("with enabled: %s, got the Services:\n%s", enabled, services)
		}
	}
}

// TestSchema checks that the schema lists every top-level value.
func TestSchema(t *testing.T) {
	var schema struct{ Properties map[string]any }
	if err := json.Unmarshal(loadChart(t).Schema, &schema); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(deploy + "/helm/values.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var values map[string]any
	if err := yaml.Unmarshal(text, &values); err != nil {
		t.Fatal(err)
	}
	for name := range values {
		if schema.Properties[name] == nil {
			t.Errorf("values.schema.json lacks %s", name)
		}
	}
}

func TestServiceValues(t *testing.T) {
	files, err := render(t, "service: {type: LoadBalancer, annotations: {scheme: internal}, headlessAppProtocol: true}")
	if err != nil {
		t.Fatal(err)
	}
	var services [2]corev1.Service
	for i, document := range strings.Split(files["services.yaml"], "\n---\n") {
		if err := yaml.UnmarshalStrict([]byte(document), &services[i]); err != nil {
			t.Fatal(err)
		}
	}
	headless, clients := services[0], services[1]
	if protocol := headless.Spec.Ports[2].AppProtocol; protocol == nil || *protocol != "https" || headless.Spec.Type != "" {
		t.Errorf("the headless Service is %v", headless)
	}
	if clients.Spec.Type != corev1.ServiceTypeLoadBalancer || clients.Annotations["scheme"] != "internal" {
		t.Errorf("the clients' Service is %v", clients)
	}
}

func TestInvalidValuesAreNamed(t *testing.T) {
	for values, want := range map[string]string{
		"commonLabels: {app.kubernetes.io/name: shop}": "commonLabels cannot set app.kubernetes.io/name",
		"image: {digest: abc}":                         "digest",
		"probes: {startup: {periodSeconds: 0}}":        "periodSeconds",
	} {
		if _, err := render(t, values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", values, err, want)
		}
	}
}

// TestAzureProbes checks that the README's values replace the probe of each port for which Azure would request GET /.
func TestAzureProbes(t *testing.T) {
	files, err := render(t, documentedValues(t, "On Azure"))
	if err != nil {
		t.Fatal(err)
	}
	_, clients, _ := strings.Cut(files["services.yaml"], "\n---\n")
	var service corev1.Service
	if err := yaml.Unmarshal([]byte(clients), &service); err != nil || service.Spec.Type != corev1.ServiceTypeLoadBalancer {
		t.Fatalf("got %v and the type %q, want a load balancer", err, service.Spec.Type)
	}
	for _, port := range service.Spec.Ports {
		if name := fmt.Sprintf("service.beta.kubernetes.io/port_%d_health-probe_protocol", port.Port); service.Annotations[name] != "Tcp" {
			t.Errorf("the Service lacks the annotation %s", name)
		}
	}
}
