package task

import (
	"encoding/binary"

	"github.com/rowlock/rowlock/task/internal/wire"
)

// This file defines the format of an entry: the data of one Raft log entry. The proposer, the
// member that writes the entry, calls AppendHeader and then AppendCommand for each command. Every
// member decodes the entry when it applies it.
//
// An entry is a header followed by zero or more frames, one per command. Sizes are in bytes,
// integers are big-endian, and the version says which fields in brackets are present:
//
//	header  version (1) | Time (8) | Seed (8) | Node (8) | Seq (8) | [Timeline (8)] | [Jump (8)]
//	frame   opcode (1) | length of the body (4) | body
//
// The opcode identifies the command's type (opcode.go), whose encode method writes the body. A
// command may also have a tail of tagged optional fields (tail.go). Its frame is then nested in a
// second one, which leaves the encoding of the body unchanged:
//
//	opTail (1) | length (4) | frame of the command | tail

// Header begins every log entry. It carries the time and the randomness for the commands, so that
// all members apply them with the same input.
type Header struct {
	Time Time   // the proposer's clock
	Seed uint64 // seeds the random jitter of delays
	Node uint64 // the proposer's random incarnation
	Seq  uint64 // the proposer's entry counter; Node and Seq identify the entry
	// Timeline is the timeline of the proposer's state, or AnyTimeline. Restoring a backup starts a
	// new timeline. A state in a later timeline refuses the entry with ErrRestored, because the
	// entry was built for a state that has been replaced.
	Timeline uint64
	// Jump is the time to which the proposer's clock last jumped forward, or 0. Every entry repeats
	// it, because any entry may be lost. It requires LevelJumps.
	Jump Time
}

// Versions of the entry encoding. The second is used only after a restore. A restore raises the
// feature level to at least LevelFeatures, so every member that encounters that version can read
// it.
const (
	// entryVersion is the version of a header without a timeline.
	entryVersion = 1
	// timelineVersion appends a nonzero timeline to the header.
	timelineVersion = 2
	// jumpFlag is set in either version if the header ends with a nonzero jump.
	jumpFlag = 0x10
)

// version returns the first byte of the encoded header, which says which optional fields it has.
func (h Header) version() byte {
	var flag byte
	if h.Jump != 0 {
		flag = jumpFlag
	}
	if h.Timeline != 0 {
		return timelineVersion | flag
	}
	return entryVersion | flag
}

// commandOverhead is the size of the opcode and the length that precede the body of a frame.
const commandOverhead = 1 + 4

// AppendHeader begins an entry at the end of b.
func AppendHeader(b []byte, h Header) []byte {
	b = append(b, h.version())
	b = binary.BigEndian.AppendUint64(b, uint64(h.Time))
	b = binary.BigEndian.AppendUint64(b, h.Seed)
	b = binary.BigEndian.AppendUint64(b, h.Node)
	b = binary.BigEndian.AppendUint64(b, h.Seq)
	if h.Timeline != 0 {
		b = binary.BigEndian.AppendUint64(b, h.Timeline)
	}
	if h.Jump != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(h.Jump))
	}
	return b
}

// AppendCommand adds a command, with its tail if it has one, to the entry that ends with b.
func AppendCommand(b []byte, c Command) []byte {
	var tail []byte
	if t, ok := c.(tailed); ok {
		tail = t.appendTags(nil)
	}
	if len(tail) == 0 {
		return appendFrame(b, c)
	}
	start := len(b)
	b = beginFrame(b, opTail)
	b = appendFrame(b, c)
	b = append(b, tail...)
	return endFrame(b, start)
}

// appendFrame encodes a command without its tail.
func appendFrame(b []byte, c Command) []byte {
	start := len(b)
	b = beginFrame(b, c.opcode())
	b = c.encode(b)
	return endFrame(b, start)
}

// beginFrame appends an opcode, and room for the length that endFrame sets.
func beginFrame(b []byte, op opcode) []byte { return append(b, byte(op), 0, 0, 0, 0) }

// endFrame sets the length of the frame that starts at the given offset and ends with b.
func endFrame(b []byte, start int) []byte {
	binary.BigEndian.PutUint32(b[start+1:], uint32(len(b)-start-commandOverhead))
	return b
}

// ReadHeader decodes an entry's header without examining its commands.
func ReadHeader(entry []byte) (Header, error) {
	h, _, err := splitHeader(entry)
	return h, err
}

// splitHeader returns an entry's header and its encoded commands.
func splitHeader(entry []byte) (h Header, commands []byte, err error) {
	r := newReader(entry)
	version := r.Byte()
	h = Header{
		Time: Time(r.Fixed64()),
		Seed: r.Fixed64(),
		Node: r.Fixed64(),
		Seq:  r.Fixed64(),
	}
	if version&^jumpFlag == timelineVersion {
		h.Timeline = r.Fixed64()
	}
	if version&jumpFlag != 0 {
		h.Jump = Time(r.Fixed64())
	}
	// The comparison rejects an unknown version, and an optional field that is present but zero.
	if r.Failed() || version != h.version() {
		return Header{}, nil, wire.ErrCorrupt
	}
	return h, r.Remaining(), nil
}

// ReadEntry decodes a whole entry. The commands alias its bytes, which must not change while the
// commands are in use.
func ReadEntry(entry []byte) (Header, []Command, error) { return readEntry(entry, nil) }

// Enqueued returns the number of tasks in an entry's Enqueue and EnqueueGraph commands, including
// any that Apply will refuse. It does not count schedule ticks or batch callbacks.
func Enqueued(entry []byte) (n int) {
	_, commands, err := ReadEntry(entry)
	if err != nil {
		return 0
	}
	for _, c := range commands {
		n += c.creates().tasks
	}
	return n
}

// readEntry is like ReadEntry, but allocates the tasks of Enqueue commands from spare, unless spare
// is nil. Those tasks are valid until spare is reused.
func readEntry(entry []byte, spare *spareTasks) (Header, []Command, error) {
	h, b, err := splitHeader(entry)
	if err != nil {
		return Header{}, nil, err
	}
	var commands []Command
	for len(b) > 0 {
		c, rest, err := readCommand(b, spare, 0)
		if err != nil {
			return Header{}, nil, err
		}
		commands = append(commands, c)
		b = rest
	}
	return h, commands, nil
}

// CheckCommands verifies that encoded commands can be decoded. Once committed, an undecodable
// command would stop every member permanently.
func CheckCommands(encoded []byte) error {
	for len(encoded) > 0 {
		_, rest, err := readCommand(encoded, nil, 0)
		if err != nil {
			return err
		}
		encoded = rest
	}
	return nil
}

// readCommand decodes the first command in b, and returns it with the remaining bytes. enclosing is
// the opcode of the command that wraps it, or 0.
func readCommand(b []byte, spare *spareTasks, enclosing opcode) (Command, []byte, error) {
	e, rest := splitCommand(b)
	c := newCommand(e.op)
	if c == nil {
		return nil, nil, wire.ErrCorrupt
	}
	return c, rest, e.decode(c, &reader{spare: spare, enclosing: enclosing})
}

// encodedCommand holds the parts of a command's encoding. op is 0 if the frames are malformed.
type encodedCommand struct {
	op   opcode // of the command itself, not of an enclosing opTail frame
	body []byte
	tail []byte // empty if the command has none
}

// splitCommand returns the first command in b, and the remaining bytes.
func splitCommand(b []byte) (e encodedCommand, rest []byte) {
	e.op, e.body, rest = splitFrame(b)
	if e.op != opTail {
		return e, rest
	}
	e.op, e.body, e.tail = splitFrame(e.body)
	if len(e.tail) == 0 { // AppendCommand never writes an empty tail
		return encodedCommand{}, nil
	}
	return e, rest
}

// splitFrame returns the first frame in b, and the remaining bytes. op is 0 if b does not hold a
// whole frame.
func splitFrame(b []byte) (op opcode, body, rest []byte) {
	if len(b) < commandOverhead {
		return 0, nil, nil
	}
	op = opcode(b[0])
	n := uint64(binary.BigEndian.Uint32(b[1:]))
	b = b[commandOverhead:]
	if n > uint64(len(b)) {
		return 0, nil, nil
	}
	return op, b[:n:n], b[n:]
}

// decode reads the body and the tail into c. It returns wire.ErrCorrupt if either is malformed or has
// bytes left over.
func (e *encodedCommand) decode(c Command, r *reader) error {
	r.Continue(e.body)
	c.decode(r)
	if r.Done() != nil || len(e.tail) == 0 {
		return r.Done()
	}
	t, ok := c.(tailed)
	if !ok {
		return wire.ErrCorrupt
	}
	r.Continue(e.tail)
	r.tail(t)
	return r.Done()
}

// command decodes the command that is nested in a Request or an Audited. wrapper is the outer
// command's opcode. Each type of wrapper may occur only once in a nesting, which bounds the
// recursion on corrupt input.
func (r *reader) command(wrapper opcode) Command {
	if e, _ := splitCommand(r.Remaining()); e.op == wrapper || e.op == r.enclosing {
		r.Fail()
		return nil
	}
	c, rest, err := readCommand(r.Remaining(), r.spare, wrapper)
	if err != nil {
		r.Fail()
		return nil
	}
	r.Continue(rest)
	return c
}

// maxSpareTasks limits the tasks whose memory is kept for the next entry. The API splits an Enqueue
// request into commands of at most 2,000 tasks (message.PartTasks), so this covers two full commands.
const maxSpareTasks = 4096

// spareTasks is reusable memory for the tasks of Enqueue commands. Reuse is safe because no NewTask
// is retained after its entry is applied.
type spareTasks struct {
	all  []NewTask
	used int // all[:used] belongs to the current entry
}

// take returns n zeroed tasks, which are valid until reset. If s is nil, it allocates them.
func (s *spareTasks) take(n int) []NewTask {
	if s == nil || n > maxSpareTasks {
		return make([]NewTask, n)
	}
	if s.used+n > len(s.all) {
		// Nothing is copied: the commands that were already decoded keep the old array.
		size := min(max(n, 2*len(s.all)), maxSpareTasks)
		s.all = make([]NewTask, size)
		s.used = 0
	}
	tasks := s.all[s.used : s.used+n : s.used+n]
	s.used += n
	clear(tasks)
	return tasks
}

// reset makes all tasks available for reuse.
func (s *spareTasks) reset() { s.used = 0 }
