package kubelet

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
)

const (
	adapterPort = 6443
	metricsAPI  = "external.metrics.k8s.io/v1beta1"
)

// serveAdapter serves the external metrics API. It sums the members' matching series, as the documented rule of prometheus-adapter does.
func (c *cluster) serveAdapter() {
	c.t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("/apis/"+metricsAPI, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": %q, "resources": [
			{"name": "rowlock_queue_tasks", "namespaced": true, "kind": "ExternalMetricValueList", "verbs": ["get"]}]}`, metricsAPI)
	})
	mux.HandleFunc("/apis/"+metricsAPI+"/namespaces/{namespace}/{metric}", func(w http.ResponseWriter, r *http.Request) {
		release := &cluster{plane: c.plane, t: c.t, namespace: r.PathValue("namespace")}
		sum, err := release.sum(r.PathValue("metric"), r.FormValue("labelSelector"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"kind": "ExternalMetricValueList", "apiVersion": %q, "items": [{"metricName": %q, "timestamp": %q, "value": "%d"}]}`,
			metricsAPI, r.PathValue("metric"), time.Now().UTC().Format(time.RFC3339), sum)
	})
	c.serveTLS(adapterPort, mux)
	c.sh(fmt.Sprintf(`kubectl create -f - <<<"{apiVersion: v1, kind: Service, metadata: {name: adapter},
  spec: {type: ExternalName, externalName: $NODE}}"
kubectl apply -f - <<END
{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: v1beta1.external.metrics.k8s.io},
  spec: {group: external.metrics.k8s.io, version: v1beta1, service: {namespace: default, name: adapter, port: %d},
    insecureSkipTLSVerify: true, groupPriorityMinimum: 100, versionPriority: 100}}
END
kubectl wait apiservice/v1beta1.external.metrics.k8s.io --for=condition=available --timeout=5m`, adapterPort))
}

var sample = regexp.MustCompile(`(?m)^(\w+)\{(.*)\} (\d+)$`)

func (c *cluster) sum(metric, labelSelector string) (sum int, err error) {
	selector, err := labels.Parse(labelSelector)
	if err != nil {
		return 0, err
	}
	for _, p := range c.members() {
		text, err := c.scrape(p)
		if err != nil {
			return 0, err
		}
		for _, match := range sample.FindAllStringSubmatch(text, -1) {
			set, err := labels.ConvertSelectorToLabelsMap(strings.ReplaceAll(match[2], `"`, ""))
			if err == nil && match[1] == metric && selector.Matches(set) {
				n, _ := strconv.Atoi(match[3])
				sum += n
			}
		}
	}
	return sum, nil
}

func (c *cluster) scrape(p *pod) (string, error) {
	token, trust := c.credentials()
	request, err := http.NewRequestWithContext(p.wanted, http.MethodGet, "https://"+p.address(intstr.FromString("http"))+"/metrics", nil)
	if err != nil {
		return "", err
	}
	request.Header.Set("Authorization", "Bearer "+token)
	response, err := (&http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return string(text), err
}
