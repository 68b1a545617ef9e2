package process

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Node is a server process that has reported that it is ready.
type Node struct {
	*Process
	API, Raft, HTTP string // the addresses it listens on

	ports *Reservation // keeps the addresses for a restart; nil if the caller reserved them
}

// readyLine matches the log line with which a server reports that it is ready.
var readyLine = regexp.MustCompile(`msg=ready\b|"msg":"ready"`)

// StartNode runs a `server` or `dev` command on loopback ports and waits until it is ready. If before is not nil, its addresses are reused.
// Otherwise StartNode reserves new ones, which stay reserved while a Node that uses them is reachable. If it fails, nothing is left
// running.
func StartNode(ctx context.Context, binary string, before *Node, args ...string) (*Node, error) {
	return StartNodeIn(ctx, binary, nil, before, args...)
}

// StartNodeIn is like StartNode, with additional environment variables of the form KEY=value.
func StartNodeIn(ctx context.Context, binary string, env []string, before *Node, args ...string) (*Node, error) {
	n := &Node{}
	if before != nil {
		n.API, n.Raft, n.HTTP, n.ports = before.API, before.Raft, before.HTTP, before.ports
	} else {
		var err error
		if n.ports, err = Reserve(3); err != nil {
			return nil, err
		}
		n.API, n.Raft, n.HTTP = n.ports.Addrs[0], n.ports.Addrs[1], n.ports.Addrs[2]
	}
	args = append(args, "--api-addr", n.API, "--raft-addr", n.Raft, "--http-addr", n.HTTP)
	var err error
	if n.Process, err = Start(binary, Options{Args: args, Env: env}); err != nil {
		return nil, err
	}
	line, err := n.Stderr.await(ctx, n.Exited(), readyLine.MatchString)
	if err == nil {
		err = n.addresses(line)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.Join(args, " "), errors.Join(err, n.Kill()))
	}
	return n, nil
}

// addresses reads the addresses from the ready line.
func (n *Node) addresses(line string) error {
	for key, to := range map[string]*string{"api": &n.API, "raft": &n.Raft, "http": &n.HTTP} {
		match := regexp.MustCompile(`\b` + key + `(?:_addr)?"?[=:]"?([0-9.\[\]:a-z]+:\d+)`).FindStringSubmatch(line)
		if match == nil {
			return fmt.Errorf("the ready line names no %s address: %s", key, line)
		}
		*to = match[1]
	}
	return nil
}
