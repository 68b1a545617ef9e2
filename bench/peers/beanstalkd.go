package main

import (
	"context"
	"errors"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/beanstalkd/go-beanstalk"
	"golang.org/x/sync/errgroup"
)

const (
	beanstalkdRun  = time.Minute            // the time-to-run of a task
	beanstalkdWait = 500 * time.Millisecond // how long a worker waits for a task before it checks for cancellation
)

// beanstalkd is one server. Each caller and each worker has its own connection, because a connection handles one request at a time.
type beanstalkd struct {
	addr, release string
}

func beanstalkdPeer() peer {
	return peer{name: "beanstalkd", members: 1, settings: "`-f 0`: an fsync for each write", start: startBeanstalkd}
}

func startBeanstalkd(ctx context.Context, h *host) (system, error) {
	program, err := h.program("beanstalkd", "apt-get install beanstalkd")
	if err != nil {
		return nil, err
	}
	ports, err := h.ports(1)
	if err != nil {
		return nil, err
	}
	if err := h.run(exec.Command(program, "-l", "127.0.0.1", "-p", strconv.Itoa(ports[0]), "-b", h.dir, "-f", "0"), syscall.SIGKILL); err != nil {
		return nil, err
	}
	s := &beanstalkd{addr: address(ports[0]), release: strings.TrimPrefix(output(ctx, program, "-v"), "beanstalkd ")}
	return s, h.await(ctx, func(context.Context) error {
		c, err := beanstalk.Dial("tcp", s.addr)
		if err != nil {
			return err
		}
		return c.Close()
	})
}

func (s *beanstalkd) version() string                       { return s.release }
func (s *beanstalkd) declare(context.Context, string) error { return nil }
func (s *beanstalkd) close()                                {}

func (s *beanstalkd) produce(_ context.Context, queue string) (producer, error) {
	c, err := beanstalk.Dial("tcp", s.addr)
	if err != nil {
		return nil, err
	}
	return &beanstalkdProducer{c, beanstalk.NewTube(c, queue)}, nil
}

func (s *beanstalkd) connect(ctx context.Context, queue string) (producer, error) {
	return s.produce(ctx, queue)
}

func (s *beanstalkd) work(ctx context.Context, queue string, handle func(string)) error {
	var group errgroup.Group
	for range workers {
		group.Go(func() error {
			c, err := beanstalk.Dial("tcp", s.addr)
			if err != nil {
				return err
			}
			defer func() { _ = c.Close() }() // the server is discarded anyway
			tubes := beanstalk.NewTubeSet(c, queue)
			for ctx.Err() == nil {
				id, body, err := tubes.Reserve(beanstalkdWait)
				if errors.Is(err, beanstalk.ErrTimeout) {
					continue
				}
				if err != nil {
					return err
				}
				handle(string(body))
				if err := c.Delete(id); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

type beanstalkdProducer struct {
	conn *beanstalk.Conn
	tube *beanstalk.Tube
}

func (p *beanstalkdProducer) one(_ context.Context, payload string) error {
	_, err := p.tube.Put([]byte(payload), 0, 0, beanstalkdRun)
	return err
}

func (p *beanstalkdProducer) many(context.Context, []string) error { return errNoBatches }
func (p *beanstalkdProducer) close()                               { _ = p.conn.Close() }
