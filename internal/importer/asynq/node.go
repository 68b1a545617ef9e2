package asynq

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/gomodule/redigo/redis"
)

// maxRedirects limits how many MOVED redirects are followed. Redis Cluster nodes can disagree while
// keys are migrating.
const maxRedirects = 5

// unreachableNodeError means that the Redis Cluster node that owns a key cannot be reached.
type unreachableNodeError struct {
	address string
	err     error
}

func (e *unreachableNodeError) Error() string {
	return fmt.Sprintf("%s of this Redis Cluster is unreachable: %s", e.address, e.err)
}

func (e *unreachableNodeError) Unwrap() error { return e.err }

// node returns a connection to the server that owns a key.
func (r *Redis) node(ctx context.Context, key string) (redis.Conn, error) {
	conn := r.conn
	at := ""
	for range maxRedirects {
		_, err := redis.DoContext(conn, ctx, "EXISTS", key)
		next, moved := movedTo(err)
		if !moved {
			return conn, explainError(ctx, conn, err)
		}
		if host, port, _ := net.SplitHostPort(next); host == "" { // An empty host means the host of the node that sent the redirect.
			if at == "" {
				if given, err := url.Parse(r.url); err == nil {
					at = given.Host
				}
			}
			if host, _, err = net.SplitHostPort(at); err != nil {
				host = at
			}
			next = net.JoinHostPort(host, port)
		}
		if conn, err = r.dialNode(ctx, next); err != nil {
			return nil, &unreachableNodeError{next, err}
		}
		at = next
	}
	return nil, fmt.Errorf("the Redis Cluster nodes do not yet agree on the owner of %s: run the command again", key)
}

// dialNode returns a cached or new connection to another cluster node, with the credentials and
// options of the original URL.
func (r *Redis) dialNode(ctx context.Context, address string) (redis.Conn, error) {
	if conn := r.nodes[address]; conn != nil && conn.Err() == nil {
		return conn, nil
	}
	at, err := url.Parse(r.url)
	if err != nil {
		return nil, err
	}
	at.Host = address
	conn, err := dial(ctx, at.String())
	if err != nil {
		return nil, err
	}
	r.nodes[address] = conn
	return conn, nil
}

// movedTo returns the address in a redirect such as "MOVED 3999 10.0.0.7:6379". Redis may omit the
// host, and writes IPv6 addresses without brackets.
func movedTo(err error) (address string, moved bool) {
	redisErr, ok := errors.AsType[redis.Error](err)
	if !ok || !strings.HasPrefix(string(redisErr), "MOVED ") {
		return "", false
	}
	address = string(redisErr)[strings.LastIndexByte(string(redisErr), ' ')+1:]
	host, port, ok := strings.CutLast(address, ":")
	if !ok {
		return "", false
	}
	return net.JoinHostPort(strings.Trim(host, "?[]"), port), true
}

// explainError adds advice to the errors caused by a cluster migration, a read-only replica or a
// Sentinel.
func explainError(ctx context.Context, conn redis.Conn, err error) error {
	redisErr, ok := errors.AsType[redis.Error](err)
	if !ok {
		return err
	}
	code, _, _ := strings.Cut(string(redisErr), " ")
	switch code {
	case "MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN":
		return fmt.Errorf("the Redis Cluster is migrating these keys: run the command again when it has finished (%w)", err)
	case "READONLY":
		if role, problem := redis.Values(redis.DoContext(conn, ctx, "ROLE")); problem == nil && len(role) > 2 {
			return fmt.Errorf("this server is a read-only replica: use its master, %s:%d", role[1], role[2])
		}
	case "ERR":
		if master, problem := redis.Values(redis.DoContext(conn, ctx, "SENTINEL", "MASTERS")); problem == nil {
			return fmt.Errorf("this server is a Sentinel and stores no tasks: use the master that it monitors%s", masterAddresses(master))
		}
	}
	return err
}

// masterAddresses formats the addresses in a SENTINEL MASTERS response, each preceded by ", ".
func masterAddresses(masters []any) (text string) {
	for _, m := range masters {
		if fields, err := redis.StringMap(m, nil); err == nil && fields["ip"] != "" {
			text += ", " + net.JoinHostPort(fields["ip"], fields["port"])
		}
	}
	return text
}
