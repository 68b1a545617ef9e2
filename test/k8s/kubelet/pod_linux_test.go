package kubelet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/utils/ptr"
)

// pod is a pod of the node. It has one container, and any number of handler sidecars.
type pod struct {
	*corev1.Pod // as it was created
	cluster     *cluster
	container   *corev1.Container
	dir         string
	claims      map[string]string // directories by volume name
	mounts      []string
	token       string // the service account's token
	env         []string
	sandbox     *sandbox
	connected   atomic.Bool
	log         output

	alive, wanted context.Context // canceled when the pod is killed, and when it begins to terminate
	kill, stop    context.CancelFunc

	publishing sync.Mutex // orders status updates
	mu         sync.Mutex // guards the rest
	phase      corev1.PodPhase
	state      corev1.ContainerState
	restarts   int32
	ready      bool
	changed    time.Time // when ready last changed
	lost       bool      // its node is unreachable
}

// output collects a container's log.
type output struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

func newPod(c *cluster, object *corev1.Pod) *pod {
	p := &pod{Pod: object, cluster: c, container: &object.Spec.Containers[0], dir: c.path("pods/" + string(object.UID)), claims: map[string]string{}}
	p.alive, p.kill = context.WithCancel(c.ctx)
	p.wanted, p.stop = context.WithCancel(p.alive)
	return p
}

// run is the kubelet's work for one pod, until it is deleted.
func (p *pod) run() {
	c := p.cluster
	if c.retry(p.wanted, func() error { return p.schedule(p.wanted) }) {
		if err := errors.Join(p.execute(), p.unmount()); err != nil {
			c.t.Errorf("pod %s: %v", p.Name, err)
		}
	}
	<-p.wanted.Done()
	c.retry(p.alive, func() error {
		return unlessGone(c.api.Pods(p.Namespace).Delete(p.alive, p.Name, metav1.DeleteOptions{
			GracePeriodSeconds: ptr.To[int64](0), Preconditions: metav1.NewUIDPreconditions(string(p.UID)),
		}))
	})
}

// execute waits for the pod's Secrets, then runs its container according to the restart policy.
func (p *pod) execute() (err error) {
	c := p.cluster
	if !c.retry(p.wanted, p.project) || !c.retry(p.wanted, p.resolveEnv) {
		return nil
	}
	if p.sandbox, err = c.network.connect(); err != nil {
		return err
	}
	p.connected.Store(true)
	ctx, cancel := context.WithCancel(p.alive)
	var helpers sync.WaitGroup
	defer func() {
		cancel()
		helpers.Wait()
		p.connected.Store(false)
		err = errors.Join(err, p.sandbox.remove())
	}()
	if err := p.mount(); err != nil {
		return err
	}
	helpers.Go(func() {
		for sleep(ctx, secretDelay) {
			_ = p.project() // if a Secret is missing, the files stay as they are
		}
	})
	for _, sidecar := range p.Spec.InitContainers {
		if err := p.handle(ctx, &helpers, sidecar.Ports[0].ContainerPort); err != nil {
			return err
		}
	}
	for pause := time.Second; ; pause = min(2*pause, 5*time.Second) {
		code, err := p.once()
		if err != nil {
			return err
		}
		policy := p.Spec.RestartPolicy
		done := p.wanted.Err() != nil || policy == corev1.RestartPolicyNever || policy == corev1.RestartPolicyOnFailure && code == 0
		p.publish(func() {
			p.setReady(false)
			p.state = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: code, FinishedAt: metav1.Now()}}
			switch {
			case !done:
				p.restarts++
			case code == 0:
				p.phase = corev1.PodSucceeded
			default:
				p.phase = corev1.PodFailed
			}
		})
		if done || !sleep(p.wanted, pause) {
			return nil
		}
	}
}

// handle starts an HTTP server in the pod that stands in for a handler sidecar.
func (p *pod) handle(ctx context.Context, helpers *sync.WaitGroup, port int32) error {
	return p.sandbox.do(func() error {
		listener, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(int(port)))
		if err != nil {
			return err
		}
		helpers.Go(func() {
			serve(ctx, listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				payload, err := io.ReadAll(r.Body)
				if err != nil {
					http.Error(w, err.Error(), http.StatusServiceUnavailable)
					return
				}
				p.cluster.handled.Store(string(payload), true)
			}))
		})
		return nil
	})
}

// once runs the container until it exits. It stops the container if the pod terminates or a probe fails.
func (p *pod) once() (int32, error) {
	args := p.container.Command
	if args == nil {
		args = []string{image().entrypoint}
	}
	args = slices.Concat(args, p.container.Args)
	for i := range args {
		args[i] = p.expand(args[i])
	}
	command, err := p.start(p.alive, args, nil, &p.log, &p.log)
	if err != nil {
		if p.alive.Err() != nil {
			return 1, nil //nolint:nilerr // the pod was killed before it started
		}
		return 0, err
	}
	running, exited := context.WithCancel(p.alive)
	var watchers sync.WaitGroup
	p.publish(func() {
		p.phase, p.state = corev1.PodRunning, corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: metav1.Now()}}
	})
	watchers.Go(func() {
		probing, cancel := context.WithCancel(running)
		defer cancel()
		defer context.AfterFunc(p.wanted, cancel)()
		p.probe(probing)
		p.shutDown(running, command.Process)
	})
	_ = command.Wait() // the exit code is read below
	exited()
	watchers.Wait()
	return int32(command.ProcessState.ExitCode()), nil
}

// shutDown runs preStop, sends SIGTERM, and fails the test if the process outlives the grace period.
func (p *pod) shutDown(running context.Context, process *os.Process) {
	grace := time.Duration(*p.Spec.TerminationGracePeriodSeconds) * time.Second
	if l := p.container.Lifecycle; l != nil && l.PreStop != nil {
		pause := time.Duration(l.PreStop.Sleep.Seconds) * time.Second
		if p.cluster.quick {
			pause = serviceDelay
		}
		sleep(running, pause)
		grace -= pause
	}
	_ = process.Signal(syscall.SIGTERM) // it may have exited
	if sleep(running, grace) {
		p.cluster.t.Errorf("%s was still running at the end of its grace period", p.Name)
		_ = process.Kill()
	}
}

// terminate begins a graceful shutdown.
func (p *pod) terminate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stop()
	p.setReady(false)
}

// lose disconnects the pod, which keeps running.
func (p *pod) lose() error {
	p.publish(func() {
		p.lost = true
		p.setReady(false)
	})
	return p.sandbox.unplug()
}

// setReady requires p.mu.
func (p *pod) setReady(ready bool) {
	if ready = ready && !p.lost && p.wanted.Err() == nil; ready != p.ready {
		p.ready, p.changed = ready, time.Now()
	}
}

// offered reports whether Services send connections to the pod. They continue for a moment after it has stopped being ready.
func (p *pod) offered() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ready || time.Since(p.changed) < serviceDelay
}

// publish changes the pod's state and sends its status to the API server.
func (p *pod) publish(change func()) {
	p.publishing.Lock()
	defer p.publishing.Unlock()
	p.mu.Lock()
	change()
	ready := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: metav1.NewTime(p.changed)}
	if p.ready {
		ready.Status = corev1.ConditionTrue
	}
	status := corev1.PodStatus{
		Phase: p.phase, PodIP: p.sandbox.address, Conditions: []corev1.PodCondition{ready},
		ContainerStatuses: []corev1.ContainerStatus{{Name: p.container.Name, Ready: p.ready, RestartCount: p.restarts, State: p.state}},
	}
	p.mu.Unlock()
	pods := p.cluster.api.Pods(p.Namespace)
	p.cluster.retry(p.alive, func() error {
		current, err := pods.Get(p.alive, p.Name, metav1.GetOptions{})
		if apierrors.IsNotFound(err) || err == nil && current.UID != p.UID {
			return nil
		}
		if err == nil {
			current.Status = status
			_, err = pods.UpdateStatus(p.alive, current, metav1.UpdateOptions{})
		}
		return err
	})
}

// address returns host:port for a port of the container.
func (p *pod) address(port intstr.IntOrString) string {
	for _, named := range p.container.Ports {
		if named.Name == port.StrVal {
			port.IntVal = named.ContainerPort
		}
	}
	return net.JoinHostPort(p.sandbox.address, strconv.Itoa(int(port.IntVal)))
}
