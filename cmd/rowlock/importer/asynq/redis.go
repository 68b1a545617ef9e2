package asynq

import (
	"context"
	"crypto/sha1" // what Redis has, to compare
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/rowlock/rowlock/internal/outbound"
)

// State is where a task is in asynq.
type State string

// The states of tasks that can be moved. What asynq runs, collects for a group or has completed stays with it.
const (
	Scheduled State = "scheduled"
	Retry     State = "retry"
	Pending   State = "pending"
	Archived  State = "archived"
)

// Place is where a task was found.
type Place struct {
	Queue, ID string
	// At is when a scheduled or retried task is due, in Unix seconds.
	At int64
}

// Task is a task of asynq.
type Task struct {
	Place
	State State
	// Before is how many tasks with this ID were moved before it. A program that names its tasks may use a name again once the one that had it
	// is gone.
	Before int
	*Message
	// Problem is why the message can't be read.
	Problem error

	sum [sha1.Size]byte // of the message
}

// Redis is a database that asynq uses. In a Redis Cluster all keys of a queue are on one node, as they have its name in braces; which one is
// asked before each use, since keys move.
type Redis struct {
	url   string
	conn  redis.Conn            // to the node of the URL
	nodes map[string]redis.Conn // to others of the cluster, by address
}

// Dial connects to the database of a URL such as redis://:password@host:6379/0, or rediss:// for TLS. Where it has no password,
// REDISCLI_AUTH may, as for redis-cli.
func Dial(ctx context.Context, url string) (*Redis, error) {
	conn, err := dial(ctx, url)
	if err != nil {
		return nil, err
	}
	return &Redis{url, conn, map[string]redis.Conn{}}, nil
}

// commandTimeout limits each Redis command. Commands are not retried: repeating the import resumes it.
const commandTimeout = time.Minute

func dial(ctx context.Context, url string, options ...redis.DialOption) (redis.Conn, error) {
	options = append(options,
		redis.DialConnectTimeout(outbound.ConnectTimeout), redis.DialReadTimeout(commandTimeout), redis.DialWriteTimeout(commandTimeout),
		redis.DialClientName("rowlock-import"),
	)
	if password := os.Getenv("REDISCLI_AUTH"); password != "" {
		options = append(options, redis.DialPassword(password))
	}
	return outbound.Connect(ctx, "Redis", func() (redis.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, outbound.ConnectTimeout) // includes the handshake
		defer cancel()
		return redis.DialURLContext(ctx, url, options...)
	})
}

// Close ends the connections.
func (r *Redis) Close() error {
	err := r.conn.Close()
	for _, conn := range r.nodes {
		err = errors.Join(err, conn.Close())
	}
	return err
}

// Queues returns the names of asynq's queues, or of those that are wanted.
func (r *Redis) Queues(ctx context.Context, wanted []string) ([]string, error) {
	const all = "asynq:queues"
	conn, err := r.node(ctx, all)
	var away *awayError
	if errors.As(err, &away) && len(wanted) > 0 {
		return wanted, nil // the names can't be checked, and the queues' own nodes may be in reach
	}
	if err != nil {
		return nil, err
	}
	names, err := redis.Strings(redis.DoContext(conn, ctx, "SMEMBERS", all))
	if err != nil {
		return nil, explained(ctx, conn, err)
	}
	slices.Sort(names)
	for _, name := range wanted {
		if !slices.Contains(names, name) {
			return nil, fmt.Errorf("asynq has no queue %q; its queues are %q", name, names)
		}
	}
	if len(wanted) > 0 {
		return wanted, nil
	}
	return names, nil
}

// key is a key of a queue.
func key(queue, name string) string { return "asynq:{" + queue + "}:" + name }

// taken is the name of the sorted set with tasks that were taken out of asynq and may not be enqueued yet.
const taken = "rowlock"

// again is the name of the hash that has how many tasks of an ID were taken out and enqueued, where a program chose the ID. It lasts for
// againSeconds after the last one, which is longer than their keys are remembered here.
const (
	again        = "rowlock:again"
	againSeconds = 365 * 24 * 3600
)

// random are the IDs that asynq gives to tasks without one.
var random = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)

// Find returns where the tasks of a queue are: those first that had been taken before, then those that are on their way to being pending,
// so that one that moves on meanwhile is found twice rather than not at all.
func (r *Redis) Find(ctx context.Context, queue string) ([]Place, error) {
	conn, err := r.node(ctx, key(queue, string(Pending)))
	if err != nil {
		return nil, err
	}
	var places []Place
	for _, set := range []string{taken, string(Scheduled), string(Retry)} {
		found, err := redis.Values(redis.DoContext(conn, ctx, "ZRANGE", key(queue, set), 0, -1, "WITHSCORES"))
		if err != nil {
			return nil, explained(ctx, conn, err)
		}
		for len(found) > 0 {
			var id string
			var at float64
			if found, err = redis.Scan(found, &id, &at); err != nil {
				return nil, err
			}
			places = append(places, Place{Queue: queue, ID: id, At: int64(at)})
		}
	}
	pending, err := redis.Strings(redis.DoContext(conn, ctx, "LRANGE", key(queue, string(Pending)), 0, -1))
	if err != nil {
		return nil, explained(ctx, conn, err)
	}
	slices.Reverse(pending) // the last is the oldest
	archived, err := redis.Strings(redis.DoContext(conn, ctx, "ZRANGE", key(queue, string(Archived)), 0, -1))
	if err != nil {
		return nil, explained(ctx, conn, err)
	}
	for _, id := range append(pending, archived...) {
		places = append(places, Place{Queue: queue, ID: id})
	}
	return places, nil
}

// Running returns how many tasks of a queue asynq runs at the moment.
func (r *Redis) Running(ctx context.Context, queue string) (int, error) {
	conn, err := r.node(ctx, key(queue, "active"))
	if err != nil {
		return 0, err
	}
	n, err := redis.Int(redis.DoContext(conn, ctx, "LLEN", key(queue, "active")))
	return n, explained(ctx, conn, err)
}

// Read returns the tasks of places in one queue, without those that have gone from there, or that asynq runs by now.
func (r *Redis) Read(ctx context.Context, places []Place) ([]Task, error) {
	if len(places) == 0 {
		return nil, nil
	}
	conn, err := r.node(ctx, key(places[0].Queue, "t:"))
	if err != nil {
		return nil, err
	}
	for _, p := range places {
		if err := errors.Join(conn.Send("HMGET", key(p.Queue, "t:"+p.ID), "state", "msg"), conn.Send("HGET", key(p.Queue, again), p.ID)); err != nil {
			return nil, err
		}
	}
	if err := conn.Flush(); err != nil {
		return nil, err
	}
	var tasks []Task
	for _, p := range places {
		fields, err := redis.ByteSlices(redis.ReceiveContext(conn, ctx))
		if err != nil {
			return nil, explained(ctx, conn, err)
		}
		before, err := redis.Int(redis.ReceiveContext(conn, ctx))
		if err != nil && !errors.Is(err, redis.ErrNil) {
			return nil, explained(ctx, conn, err)
		}
		t := Task{Place: p, State: State(fields[0]), Before: before, sum: sha1.Sum(fields[1])}
		if !slices.Contains([]State{Scheduled, Retry, Pending, Archived}, t.State) {
			continue
		}
		t.Message, t.Problem = decode(fields[1])
		tasks = append(tasks, t)
	}
	return tasks, nil
}

// take moves tasks that are still where they were, and as they were read, into the set of those that were taken. It returns how many of the ID
// were moved before each; -1: it isn't there.
var take = redis.NewScript(7, `
local taken = {}
for i = 1, #ARGV, 4 do
  local id, state, at, sum = ARGV[i], ARGV[i + 1], ARGV[i + 2], ARGV[i + 3]
  local n = 0
  if redis.sha1hex(redis.call('HGET', KEYS[7] .. id, 'msg') or '') ~= sum then
    n = 0
  elseif redis.call('ZSCORE', KEYS[1], id) then
    n = 1
  elseif state == 'pending' then
    n = redis.call('LREM', KEYS[2], -1, id)
  elseif state == 'scheduled' then
    n = redis.call('ZREM', KEYS[3], id)
  elseif state == 'retry' then
    n = redis.call('ZREM', KEYS[4], id)
  else
    n = redis.call('ZREM', KEYS[5], id)
  end
  if n == 1 then
    redis.call('ZADD', KEYS[1], at, id)
    taken[#taken + 1] = tonumber(redis.call('HGET', KEYS[6], id) or 0)
  else
    taken[#taken + 1] = -1
  end
end
return taken`)

// Take takes tasks of one queue out of asynq, whose servers don't see them from then on, and returns those that were still there.
func (r *Redis) Take(ctx context.Context, tasks []Task) ([]Task, error) {
	if len(tasks) == 0 {
		return nil, nil
	}
	queue := tasks[0].Queue
	conn, err := r.node(ctx, key(queue, taken))
	if err != nil {
		return nil, err
	}
	args := []any{
		key(queue, taken), key(queue, string(Pending)), key(queue, string(Scheduled)), key(queue, string(Retry)), key(queue, string(Archived)),
		key(queue, again), key(queue, "t:"),
	}
	for _, t := range tasks {
		args = append(args, t.ID, string(t.State), t.At, hex.EncodeToString(t.sum[:]))
	}
	there, err := redis.Ints(take.DoContext(ctx, conn, args...))
	if err != nil {
		return nil, explained(ctx, conn, err)
	}
	var mine []Task
	for i, t := range tasks {
		if t.Before = there[i]; t.Before >= 0 {
			mine = append(mine, t)
		}
	}
	return mine, nil
}

// forget deletes tasks that were taken, with their locks, and counts those whose IDs may come again. One that another command has deleted
// meanwhile isn't in the set any more: what has its ID by now is a new one.
var forget = redis.NewScript(3, `
for i = 2, #ARGV, 2 do
  local id, chosen = ARGV[i], ARGV[i + 1]
  if redis.call('ZREM', KEYS[1], id) == 1 then
    local task = KEYS[2] .. id
    local lock = redis.call('HGET', task, 'unique_key')
    if lock and redis.call('GET', lock) == id then
      redis.call('DEL', lock)
    end
    redis.call('DEL', task)
    if chosen == '1' then
      redis.call('HINCRBY', KEYS[3], id, 1)
      redis.call('EXPIRE', KEYS[3], ARGV[1])
    end
  end
end`)

// Forget deletes tasks of one queue that were taken and are enqueued.
func (r *Redis) Forget(ctx context.Context, tasks []Task) error {
	if len(tasks) == 0 {
		return nil
	}
	queue := tasks[0].Queue
	conn, err := r.node(ctx, key(queue, taken))
	if err != nil {
		return err
	}
	args := []any{key(queue, taken), key(queue, "t:"), key(queue, again), againSeconds}
	for _, t := range tasks {
		args = append(args, t.ID, !random.MatchString(t.ID)) // true is 1
	}
	if _, err := forget.DoContext(ctx, conn, args...); err != nil && !errors.Is(err, redis.ErrNil) {
		return explained(ctx, conn, err)
	}
	return nil
}
