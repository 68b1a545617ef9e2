package kubelet

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"time"

	protocols "k8s.io/apimachinery/pkg/util/remotecommand"
	"k8s.io/cri-streaming/pkg/streaming/portforward"
	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	utilexec "k8s.io/utils/exec"
)

const kubeletPort = 10250

// serve runs an HTTP server until ctx ends.
func serve(ctx context.Context, listener net.Listener, handler http.Handler) {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)}
	context.AfterFunc(ctx, func() { server.Close() })
	_ = server.Serve(listener) // it returns when it is closed
}

// serveTLS serves on a port of the node.
func (c *cluster) serveTLS(port int, handler http.Handler) {
	c.t.Helper()
	listener, err := tls.Listen("tcp", fmt.Sprintf("%s:%d", c.network.node(), port), &tls.Config{Certificates: []tls.Certificate{c.identity}})
	c.must(err)
	c.running.Go(func() { serve(c.ctx, listener, handler) })
}

// serveKubelet serves the requests that the API server forwards for kubectl logs, exec and port-forward.
func (c *cluster) serveKubelet() {
	c.t.Helper()
	mux := http.NewServeMux()
	route := func(pattern string, handle func(*pod, http.ResponseWriter, *http.Request)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			var newest *pod
			c.mu.Lock()
			for _, p := range c.all {
				if p.Namespace == r.PathValue("namespace") && p.Name == r.PathValue("pod") {
					newest = p
				}
			}
			c.mu.Unlock()
			if newest == nil || !newest.connected.Load() && newest.log.String() == "" {
				http.Error(w, "the container is waiting to start", http.StatusBadRequest)
				return
			}
			handle(newest, w, r)
		})
	}
	route("/containerLogs/{namespace}/{pod}/{container}", func(p *pod, w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, p.log.String())
	})
	route("/exec/{namespace}/{pod}/{container}", func(p *pod, w http.ResponseWriter, r *http.Request) {
		options, err := remotecommand.NewOptions(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		remotecommand.ServeExec(w, r, p, p.Name, string(p.UID), p.container.Name, r.URL.Query()["command"], options, waitTimeout, waitTimeout,
			protocols.SupportedStreamingProtocols)
	})
	route("/portForward/{namespace}/{pod}", func(p *pod, w http.ResponseWriter, r *http.Request) {
		portforward.ServePortForward(w, r, p, p.Name, string(p.UID), &portforward.V4Options{}, waitTimeout, waitTimeout, portforward.SupportedProtocols)
	})
	c.serveTLS(kubeletPort, mux)
}

// ExecInContainer implements remotecommand.Executor.
func (p *pod) ExecInContainer(_ context.Context, _, _, _ string, args []string, stdin io.Reader, stdout, stderr io.WriteCloser,
	_ bool, _ <-chan remotecommand.TerminalSize, _ time.Duration,
) error {
	command, err := p.start(p.alive, args, stdin, stdout, stderr)
	if err != nil {
		return err
	}
	if err := command.Wait(); !command.ProcessState.Success() {
		return utilexec.CodeExitError{Err: err, Code: command.ProcessState.ExitCode()}
	}
	return nil
}

// PortForward implements portforward.PortForwarder.
func (p *pod) PortForward(ctx context.Context, _, _ string, port int32, stream io.ReadWriteCloser) error {
	conn, err := p.sandbox.dial(ctx, "tcp", fmt.Sprint("127.0.0.1:", port))
	if err != nil {
		return err
	}
	go func() {
		_, _ = io.Copy(conn, stream)
		conn.Close()
	}()
	_, _ = io.Copy(stream, conn) // either side may close first
	return nil
}
