package clienttest

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

const (
	startTime = 60 * time.Second
	stopTime  = 20 * time.Second
	// logTail is how much of the log is included in the error if a server does not start.
	logTail = 8 << 10
)

// Server is a 'rowlock dev' process that uses free ports and a temporary data directory.
type Server struct {
	// Addr is the address for clients and workers. HTTPAddr serves the JSON API, metrics and probes.
	Addr, HTTPAddr string

	process *exec.Cmd
	drained chan struct{} // closed when the log has been read to the end
}

// Start runs binary, which may be a name in PATH, and waits until it is ready. args are passed to
// 'rowlock dev'. Except on Windows, the server also stops when this process ends, even after a
// panic or a kill.
func Start(binary string, args ...string) (*Server, error) {
	args = append([]string{
		"dev", "--api-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--log-format", "json",
	}, args...)
	s := &Server{process: exec.Command(binary, args...), drained: make(chan struct{})}
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("clienttest: %w", err)
	}
	s.process.Stdout = writer
	s.process.Stderr = writer
	err = s.process.Start()
	_ = writer.Close() // the child process has its own copy
	if err != nil {
		_ = reader.Close()
		return nil, fmt.Errorf("clienttest: %w", err)
	}
	ready := make(chan error, 1)
	release := stopOnExit(s.process.Process.Pid)
	go func() {
		defer close(s.drained)
		defer release()
		s.read(reader, ready)
	}()
	timer := time.NewTimer(startTime)
	defer timer.Stop()
	select {
	case err = <-ready:
	case <-timer.C:
		err = fmt.Errorf("not ready after %v", startTime)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("clienttest: %w", err), s.kill())
	}
	return s, nil
}

// stopOnExit terminates another process when this one ends, unless release is called first. A panic
// or a test timeout runs no cleanup, so a shell waits for the end of a pipe that only this process
// holds.
func stopOnExit(pid int) (release func()) {
	watchdog := exec.Command("/bin/sh", "-c", fmt.Sprintf("read -r line; kill %d", pid))
	if _, err := watchdog.StdinPipe(); err != nil || watchdog.Start() != nil {
		return func() {} // the system has no shell
	}
	return func() {
		_ = watchdog.Process.Kill()
		_ = watchdog.Wait() // reports the kill
	}
}

// read waits for the log line that reports readiness. It then discards the rest of the log, because
// a full pipe would block the server.
func (s *Server) read(log io.ReadCloser, ready chan<- error) {
	defer log.Close()
	var tail bytes.Buffer
	lines := bufio.NewScanner(log)
	for lines.Scan() {
		var line struct{ Msg, API, HTTP string }
		if json.Unmarshal(lines.Bytes(), &line) == nil && line.Msg == "ready" {
			s.Addr = line.API
			s.HTTPAddr = line.HTTP
			ready <- nil
			_, _ = io.Copy(io.Discard, log)
			return
		}
		if tail.Len() < logTail {
			tail.Write(lines.Bytes())
			tail.WriteByte('\n')
		}
	}
	ready <- fmt.Errorf("the server exited before it was ready:\n%s", tail.Bytes())
}

// Stop shuts the server down gracefully.
func (s *Server) Stop() error {
	if err := s.process.Process.Signal(syscall.SIGTERM); err != nil {
		return fmt.Errorf("clienttest: %w", err)
	}
	timer := time.AfterFunc(stopTime, func() { _ = s.process.Process.Kill() }) // Wait reports the kill
	defer timer.Stop()
	err := s.process.Wait()
	<-s.drained
	if err != nil {
		return fmt.Errorf("clienttest: the server: %w", err)
	}
	return nil
}

// kill stops a server that failed to start.
func (s *Server) kill() error {
	_ = s.process.Process.Kill() // it may already have exited
	err := s.process.Wait()
	<-s.drained
	if _, ok := errors.AsType[*exec.ExitError](err); ok {
		return nil // expected after a kill
	}
	return err
}
