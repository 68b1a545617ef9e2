package asynq

import (
	"context"
	"crypto/sha1" // for comparison with redis.sha1hex
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/rowlock/rowlock/internal/base/outbound"
)

// State is the state of a task in asynq.
type State string

// States from which a task can be imported. Active, aggregating and completed tasks stay in asynq.
const (
	Scheduled State = "scheduled"
	Retry     State = "retry"
	Pending   State = "pending"
	Archived  State = "archived"
)

// Place identifies a task in Redis.
type Place struct {
	Queue, ID string
	// At is when a scheduled or retried task is due, in Unix seconds.
	At int64
}

// Task is an asynq task.
type Task struct {
	Place
	State State
	// Before is the number of earlier tasks with this ID that were imported and removed. An
	// application that chooses its own IDs can reuse an ID once the previous task is gone.
	Before int
	*Message
	// Problem is the error from decoding the message, if any.
	Problem error

	sum [sha1.Size]byte // SHA-1 of the encoded message
}

// Redis is a client for a database that asynq uses. In a Redis Cluster, all keys of a queue are on
// one node, because they contain the queue's name as a hash tag. The node is looked up before each
// operation, because keys can migrate.
type Redis struct {
	url   string
	conn  redis.Conn            // connection to the node in the URL
	nodes map[string]redis.Conn // connections to other cluster nodes, by address
}

// Dial connects to the database at a URL such as redis://:password@host:6379/0, or rediss:// for
// TLS. If the URL has no password, Dial uses REDISCLI_AUTH, as redis-cli does.
func Dial(ctx context.Context, url string) (*Redis, error) {
	conn, err := dial(ctx, url)
	if err != nil {
		return nil, err
	}
	return &Redis{url, conn, map[string]redis.Conn{}}, nil
}

// commandTimeout limits each Redis command. Commands are not retried: repeating the import resumes
// it.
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

// Close closes all connections.
func (r *Redis) Close() error {
	err := r.conn.Close()
	for _, conn := range r.nodes {
		err = errors.Join(err, conn.Close())
	}
	return err
}

// Queues returns the names of all asynq queues. If wanted is not empty, it checks that those queues
// exist and returns them instead.
func (r *Redis) Queues(ctx context.Context, wanted []string) ([]string, error) {
	const all = "asynq:queues"
	conn, err := r.node(ctx, all)
	if _, ok := errors.AsType[*unreachableNodeError](err); ok && len(wanted) > 0 {
		return wanted, nil // The names cannot be checked, but the queues' own nodes may be reachable.
	}
	if err != nil {
		return nil, err
	}
	names, err := redis.Strings(redis.DoContext(conn, ctx, "SMEMBERS", all))
	if err != nil {
		return nil, explainError(ctx, conn, err)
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

// key returns the Redis key with the given name in a queue.
func key(queue, name string) string { return "asynq:{" + queue + "}:" + name }

// takenKey names the sorted set of tasks that were removed from asynq's queues but may not have
// been enqueued in Rowlock yet.
const takenKey = "rowlock"

// reuseCountKey names the hash that counts, for each ID that an application chose, the tasks that
// were taken and enqueued. The hash expires reuseCountTTLSeconds after its last update, so that it
// outlives the unique keys of those tasks in Rowlock.
const (
	reuseCountKey        = "rowlock:again"
	reuseCountTTLSeconds = 365 * 24 * 3600
)

// generatedID matches the random UUIDs that asynq assigns to tasks without an explicit ID.
var generatedID = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$`)

// Find lists the tasks of a queue, starting with those that an interrupted import had taken. It
// reads scheduled and retry tasks before pending tasks, so a task that becomes pending in between
// is listed twice rather than missed.
func (r *Redis) Find(ctx context.Context, queue string) ([]Place, error) {
	conn, err := r.node(ctx, key(queue, string(Pending)))
	if err != nil {
		return nil, err
	}
	var places []Place
	for _, set := range []string{takenKey, string(Scheduled), string(Retry)} {
		found, err := redis.Values(redis.DoContext(conn, ctx, "ZRANGE", key(queue, set), 0, -1, "WITHSCORES"))
		if err != nil {
			return nil, explainError(ctx, conn, err)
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
		return nil, explainError(ctx, conn, err)
	}
	slices.Reverse(pending) // The oldest task is at the end of the list.
	archived, err := redis.Strings(redis.DoContext(conn, ctx, "ZRANGE", key(queue, string(Archived)), 0, -1))
	if err != nil {
		return nil, explainError(ctx, conn, err)
	}
	for _, id := range append(pending, archived...) {
		places = append(places, Place{Queue: queue, ID: id})
	}
	return places, nil
}

// Running returns the number of tasks in a queue that asynq is running.
func (r *Redis) Running(ctx context.Context, queue string) (int, error) {
	conn, err := r.node(ctx, key(queue, "active"))
	if err != nil {
		return 0, err
	}
	n, err := redis.Int(redis.DoContext(conn, ctx, "LLEN", key(queue, "active")))
	return n, explainError(ctx, conn, err)
}

// Read loads the tasks at places, which must all be in one queue. It omits tasks that have since
// been deleted or started.
func (r *Redis) Read(ctx context.Context, places []Place) ([]Task, error) {
	if len(places) == 0 {
		return nil, nil
	}
	conn, err := r.node(ctx, key(places[0].Queue, "t:"))
	if err != nil {
		return nil, err
	}
	for _, p := range places {
		if err := errors.Join(conn.Send("HMGET", key(p.Queue, "t:"+p.ID), "state", "msg"), conn.Send("HGET", key(p.Queue, reuseCountKey), p.ID)); err != nil {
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
			return nil, explainError(ctx, conn, err)
		}
		before, err := redis.Int(redis.ReceiveContext(conn, ctx))
		if err != nil && !errors.Is(err, redis.ErrNil) {
			return nil, explainError(ctx, conn, err)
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

// takeScript atomically moves tasks to the takenKey set, if their state and message have not
// changed since they were read. For each task, it returns the reuse count of the ID, or -1 if the
// task was not taken.
var takeScript = redis.NewScript(7, `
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

// Take removes tasks of one queue from asynq's lists, so that asynq's servers no longer see them.
// It returns the tasks that it took, and omits any that have changed or disappeared since they were
// read.
func (r *Redis) Take(ctx context.Context, tasks []Task) ([]Task, error) {
	if len(tasks) == 0 {
		return nil, nil
	}
	queue := tasks[0].Queue
	conn, err := r.node(ctx, key(queue, takenKey))
	if err != nil {
		return nil, err
	}
	args := []any{
		key(queue, takenKey), key(queue, string(Pending)), key(queue, string(Scheduled)), key(queue, string(Retry)), key(queue, string(Archived)),
		key(queue, reuseCountKey), key(queue, "t:"),
	}
	for _, t := range tasks {
		args = append(args, t.ID, string(t.State), t.At, hex.EncodeToString(t.sum[:]))
	}
	reuseCounts, err := redis.Ints(takeScript.DoContext(ctx, conn, args...))
	if err != nil {
		return nil, explainError(ctx, conn, err)
	}
	var taken []Task
	for i, t := range tasks {
		t.Before = reuseCounts[i]
		if t.Before >= 0 {
			taken = append(taken, t)
		}
	}
	return taken, nil
}

// forgetScript deletes taken tasks and their uniqueness locks, and increments the reuse count of
// IDs that an application chose. It skips a task that is no longer in the takenKey set. Another
// import has then deleted the task, and its ID may now belong to a new task.
var forgetScript = redis.NewScript(3, `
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

// Forget deletes tasks of one queue from Redis after they were taken and enqueued.
func (r *Redis) Forget(ctx context.Context, tasks []Task) error {
	if len(tasks) == 0 {
		return nil
	}
	queue := tasks[0].Queue
	conn, err := r.node(ctx, key(queue, takenKey))
	if err != nil {
		return err
	}
	args := []any{key(queue, takenKey), key(queue, "t:"), key(queue, reuseCountKey), reuseCountTTLSeconds}
	for _, t := range tasks {
		args = append(args, t.ID, !generatedID.MatchString(t.ID)) // redigo sends true as 1.
	}
	if _, err := forgetScript.DoContext(ctx, conn, args...); err != nil && !errors.Is(err, redis.ErrNil) {
		return explainError(ctx, conn, err)
	}
	return nil
}
