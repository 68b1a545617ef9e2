package k8s

import (
	"fmt"
	"os"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// open holds chart values that admit clients and scrapers from other namespaces.
const open = `
networkPolicy:
  clients: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: apps}}}]
  scrapers: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
`

// caller is a pod that connects to a member.
type caller struct {
	who       string
	namespace string // the members are in the namespace rowlock
	labels    labels.Set
}

// reaches reports whether a policy lets a caller reach a named port of the pods that it selects.
func (c *caller) reaches(t *testing.T, policy *networkingv1.NetworkPolicy, port string) bool {
	t.Helper()
	matches := func(s *metav1.LabelSelector, l labels.Set) bool {
		selector, err := metav1.LabelSelectorAsSelector(s)
		if err != nil {
			t.Fatal(err)
		}
		return selector.Matches(l)
	}
	for _, rule := range policy.Spec.Ingress {
		opens := len(rule.Ports) == 0
		for _, p := range rule.Ports {
			opens = opens || p.Port.StrVal == port
		}
		if !opens {
			continue
		}
		if len(rule.From) == 0 {
			return true
		}
		for _, peer := range rule.From {
			if peer.IPBlock != nil {
				t.Fatal("the table has no addresses")
			}
			near := c.namespace == "rowlock"
			if peer.NamespaceSelector != nil {
				near = matches(peer.NamespaceSelector, labels.Set{"kubernetes.io/metadata.name": c.namespace})
			}
			if near && (peer.PodSelector == nil || matches(peer.PodSelector, c.labels)) {
				return true
			}
		}
	}
	return false
}

// reachTable returns a table of the callers that the chart's network policy admits to each port.
func reachTable(t *testing.T) string {
	t.Helper()
	files, err := render(t, open)
	if err != nil {
		t.Fatal(err)
	}
	objects, wrong := build(map[string]string{
		"a.yaml": files["members.yaml"], "b.yaml": files["network.yaml"], "c.yaml": files["worker.yaml"], "kustomization.yaml": "{resources: [a.yaml, b.yaml, c.yaml], namespace: rowlock}",
	})
	if len(wrong) > 0 {
		t.Fatal(wrong)
	}
	var set *appsv1.StatefulSet
	var workers *appsv1.Deployment
	var policy *networkingv1.NetworkPolicy
	for _, o := range objects {
		switch o := o.(type) {
		case *appsv1.StatefulSet:
			set = o
		case *appsv1.Deployment:
			workers = o
		case *networkingv1.NetworkPolicy:
			if o.Name == "rowlock" {
				policy = o
			}
		}
	}
	if policy == nil || len(policy.Spec.PolicyTypes) != 1 || policy.Spec.PolicyTypes[0] != networkingv1.PolicyTypeIngress {
		t.Fatal("there isn't one policy, of what comes in")
	}
	ports := set.Spec.Template.Spec.Containers[0].Ports
	var table strings.Builder
	table.WriteString("| from |")
	for _, p := range ports {
		fmt.Fprintf(&table, " %d (%s) |", p.ContainerPort, p.Name)
	}
	table.WriteString("\n|---|" + strings.Repeat("---|", len(ports)) + "\n")
	for _, c := range []caller{
		{"other members", "rowlock", set.Spec.Template.Labels},
		{"workers, and all other pods of the namespace", "rowlock", workers.Spec.Template.Labels},
		{"`networkPolicy.clients`: producers, workers and KEDA in other namespaces", "apps", nil},
		{"`networkPolicy.scrapers`: Prometheus in another namespace", "monitoring", nil},
		{"everybody else", "default", set.Spec.Template.Labels},
	} {
		table.WriteString("| " + c.who + " |")
		for _, p := range ports {
			table.WriteString(map[bool]string{true: " yes |", false: " no |"}[c.reaches(t, policy, p.Name)])
		}
		table.WriteString("\n")
	}
	return table.String()
}

// TestReach checks the README's table of ports against the chart's network policy.
func TestReach(t *testing.T) {
	const mark = "<!-- From network.yaml, by 'make manifests'. -->\n"
	path := deploy + "/k8s/README.md"
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	parts := strings.Split(string(text), mark)
	if len(parts) != 3 {
		t.Fatal("the README has no place for the table")
	}
	want := reachTable(t)
	if *update {
		if err := os.WriteFile(path, []byte(parts[0]+mark+want+mark+parts[2]), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if parts[1] != want {
		t.Errorf("the table of ports is stale: make manifests. It should be\n%s", want)
	}
}
