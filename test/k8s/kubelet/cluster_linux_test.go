package kubelet

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	corev1client "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	certutil "k8s.io/client-go/util/cert"
	"k8s.io/client-go/util/keyutil"
)

const (
	// waitTimeout limits each wait.
	waitTimeout = 5 * time.Minute
	pollEvery   = 200 * time.Millisecond

	controllers = "statefulset,deployment,replicaset,job,cronjob,garbagecollector,serviceaccount,namespace,pvc-protection,disruption," +
		"root-ca-cert-publisher,horizontalpodautoscaling,ttl-after-finished"
)

// cluster is one test's view of a control plane.
type cluster struct {
	*plane
	t         *testing.T
	namespace string // replaces the namespace rowlock in scripts
	helm      int    // the major version of Helm to run
}

// plane is a control plane with one node.
type plane struct {
	// quick skips preStop pauses and probes more often, for tests that do not check for failed requests.
	quick    bool
	ctx      context.Context
	dir      string
	network  *network
	api      *corev1client.CoreV1Client
	identity tls.Certificate // shared by the API server, the kubelet and the metrics adapter
	env      []string        // the environment of the tools
	services cache.Store
	handled  sync.Map // the payloads that handlers have received
	running  sync.WaitGroup

	mu      sync.Mutex // guards the rest
	pods    map[types.UID]*pod
	all     []*pod // including deleted pods
	retried map[string]bool
}

// clusters counts the clusters, so that each gets its own address range.
var clusters atomic.Int32

func newCluster(t *testing.T, quick bool) *cluster {
	t.Helper()
	if tools == "" {
		t.Skip("it needs root and a control plane: make cluster-test")
	}
	number := 100 + int(clusters.Add(1))
	ctx, stop := context.WithCancel(context.Background())
	c := (&plane{
		quick: quick, ctx: ctx, dir: filepath.Join(scratch, fmt.Sprint(number)), network: newNetwork(t, number),
		pods: map[types.UID]*pod{}, retried: map[string]bool{},
	}).view(t, "default", 4)
	t.Cleanup(func() {
		stop()
		c.running.Wait()
		if t.Failed() {
			c.reportPlane()
		}
		c.must(os.RemoveAll(c.dir))
	})
	c.startControlPlane()
	c.serveServices()
	c.serveNames()
	c.serveKubelet()
	c.startNode()
	return c
}

// view gives a test a namespace and a working directory with a copy of deploy.
func (p *plane) view(t *testing.T, namespace string, helm int) *cluster {
	t.Helper()
	c := &cluster{plane: p, t: t, namespace: namespace, helm: helm}
	c.must(os.CopyFS(c.path(namespace+"/work/deploy"), os.DirFS(repository+"/deploy")))
	t.Cleanup(func() {
		if t.Failed() {
			c.reportPods()
		}
	})
	return c
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) startControlPlane() {
	c.t.Helper()
	node, token := c.network.node(), rand.Text()
	certificate, key, err := certutil.GenerateSelfSignedCertKey(node, []net.IP{net.ParseIP(node)}, nil)
	c.must(err)
	c.identity, err = tls.X509KeyPair(certificate, key)
	c.must(err)
	accountKey, err := keyutil.MakeEllipticPrivateKeyPEM()
	c.must(err)
	for name, text := range map[string]string{
		"kube.crt": string(certificate), "kube.key": string(key), "accounts.key": string(accountKey), "users.csv": token + ",admin,1,system:masters",
		"kubeconfig": fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: a, contexts: [{name: a, context: {cluster: a, user: a}}],
  clusters: [{name: a, cluster: {server: "https://%s", certificate-authority: kube.crt}}], users: [{name: a, user: {token: %s}}]}`, node, token),
	} {
		c.must(os.WriteFile(c.path(name), []byte("\n"+text), 0o600))
	}
	root, err := filepath.Abs(repository)
	c.must(err)
	c.env = []string{"KUBECONFIG=" + c.path("kubeconfig"), "NODE=" + node, "REPOSITORY=" + root, "GOGC=300"}
	etcd, peer := "http://"+node+":2379", "http://"+node+":2380"
	c.daemon("etcd", "--data-dir=etcd", "--listen-client-urls="+etcd, "--advertise-client-urls="+etcd, "--listen-peer-urls="+peer,
		"--initial-advertise-peer-urls="+peer, "--initial-cluster=default="+peer)
	c.daemon("kube-apiserver", "--etcd-servers="+etcd, "--bind-address="+node, "--advertise-address="+node, "--secure-port=443",
		"--endpoint-reconciler-type=none", "--tls-cert-file=kube.crt", "--tls-private-key-file=kube.key", "--cert-dir=.",
		"--token-auth-file=users.csv", "--authorization-mode=RBAC", "--enable-priority-and-fairness=false",
		fmt.Sprintf("--service-cluster-ip-range=10.%d.2.0/24", c.network.number), "--service-account-issuer=https://"+node,
		"--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key")
	c.api, err = corev1client.NewForConfig(&rest.Config{
		Host: "https://" + node, BearerToken: token, TLSClientConfig: rest.TLSClientConfig{CAData: certificate}, QPS: -1,
	})
	c.must(err)
	c.eventually("the API server is ready", func() bool { return c.api.RESTClient().Get().AbsPath("/readyz").Do(c.ctx).Error() == nil })
	c.daemon("kube-controller-manager", "--kubeconfig=kubeconfig", "--secure-port=0", "--leader-elect=false", "--root-ca-file=kube.crt",
		"--controllers="+controllers, "--horizontal-pod-autoscaler-sync-period=1s", "--kube-api-qps=200", "--kube-api-burst=200")
}

// daemon runs a program until the test ends. It restarts one that exits, as the API server does if etcd is slow to start.
func (c *cluster) daemon(name string, args ...string) {
	c.t.Helper()
	log, err := os.Create(c.path(name + ".log"))
	c.must(err)
	c.running.Go(func() {
		defer log.Close()
		c.retry(c.ctx, func() error {
			command := exec.CommandContext(c.ctx, filepath.Join(tools, "cluster/bin", name), args...)
			command.Dir, command.Env, command.Stdout, command.Stderr = c.dir, c.env, log, log
			command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
			return fmt.Errorf("%s exited: %w", name, command.Run())
		})
	})
}

// credentials returns the bootstrap token and the configuration that trusts the members.
func (c *cluster) credentials() (string, *tls.Config) {
	values := map[string][]byte{}
	for name, key := range map[string]string{"rowlock-token": "token", "rowlock-tls": "ca.crt"} {
		c.retry(c.ctx, func() error {
			secret, err := c.api.Secrets(c.namespace).Get(c.ctx, name, metav1.GetOptions{})
			if err == nil {
				values[key] = secret.Data[key]
			}
			return err
		})
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "rowlock", MinVersion: tls.VersionTLS13}
	config.RootCAs.AppendCertsFromPEM(values["ca.crt"])
	return strings.TrimSpace(string(values["token"])), config
}

// retry calls fn until it succeeds, and returns false if ctx ends first. The errors are reported if the test fails.
func (c *cluster) retry(ctx context.Context, fn func() error) bool {
	for ctx.Err() == nil {
		err := fn()
		if err == nil {
			return true
		}
		if ctx.Err() == nil {
			c.mu.Lock()
			c.retried[err.Error()] = true
			c.mu.Unlock()
		}
		sleep(ctx, pollEvery)
	}
	return false
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (c *cluster) eventually(what string, holds func() bool) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, waitTimeout)
	defer cancel()
	for !holds() {
		if !sleep(ctx, pollEvery) {
			c.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// reportPods logs the end of the output of every pod in the namespace.
func (c *cluster) reportPods() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.all {
		if p.Namespace == c.namespace {
			c.t.Logf("== pod %s\n%s", p.Name, tail(p.log.String(), 15))
		}
	}
}

func (c *cluster) reportPlane() {
	logs, _ := filepath.Glob(c.path("*.log"))
	for _, name := range logs {
		text, _ := os.ReadFile(name)
		c.t.Logf("== %s\n%s", filepath.Base(name), tail(string(text), 10))
	}
	for text := range c.retried {
		c.t.Log("the node retried:", text)
	}
}

func tail(text string, n int) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
