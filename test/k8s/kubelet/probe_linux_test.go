package kubelet

import (
	"context"
	"crypto/tls"
	"net/http"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// probe runs the container's probes until ctx ends or the container must be restarted.
func (p *pod) probe(ctx context.Context) {
	c := p.container
	if c.ReadinessProbe == nil {
		p.publish(func() { p.setReady(true) })
		<-ctx.Done()
		return
	}
	if c.StartupProbe != nil && !p.awaitResult(ctx, c.StartupProbe, true) {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	var readiness sync.WaitGroup
	readiness.Go(func() {
		for ready := true; ctx.Err() == nil; {
			if p.awaitResult(ctx, c.ReadinessProbe, ready) == ready && ctx.Err() == nil {
				p.publish(func() { p.setReady(ready) })
				ready = !ready
			}
		}
	})
	if c.LivenessProbe == nil {
		<-ctx.Done()
	} else {
		p.awaitResult(ctx, c.LivenessProbe, false)
	}
	cancel()
	readiness.Wait()
}

// awaitResult probes until the failure threshold is reached or ctx ends, and returns false. With untilSuccess, it returns true on success.
func (p *pod) awaitResult(ctx context.Context, probe *corev1.Probe, untilSuccess bool) bool {
	period, threshold := time.Duration(probe.PeriodSeconds)*time.Second, probe.FailureThreshold
	if p.cluster.quick && untilSuccess {
		period, threshold = pollEvery, threshold*int32(period/pollEvery)
	}
	for failures := int32(0); ; {
		if failures++; p.healthy(ctx, probe) {
			failures = 0
		}
		if failures == 0 && untilSuccess {
			return true
		}
		if failures >= threshold || !sleep(ctx, period) {
			return false
		}
	}
}

// healthy sends one request. Like the kubelet's, it comes from the pod's own node and accepts any certificate.
func (p *pod) healthy(ctx context.Context, probe *corev1.Probe) bool {
	timeout := time.Duration(probe.TimeoutSeconds) * time.Second
	if p.cluster.quick { // the machine may be overloaded
		timeout = time.Minute
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	get := probe.HTTPGet
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.ToLower(string(get.Scheme))+"://"+p.address(get.Port)+get.Path, nil)
	if err != nil {
		return false
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true, DialContext: p.sandbox.dial}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode < http.StatusBadRequest
}
