// Package enqueuewire is the protocol of enqueue connections, on which the Go SDK sends small
// Enqueue requests without the cost of HTTP/2 streams. It is private to the SDK and the server; see
// docs/adr/0022.
//
// A client connects to the API port, with TLS if gRPC uses it, and sends Hello. That is a valid
// HTTP/2 connection preface with one experimental setting, which other servers and proxies ignore.
// A server that supports the protocol responds with Accept, and both sides then exchange frames:
//
//	kind(1) size(4, big-endian) body
//
// The client sends Open and waits for Ready. It then sends one Request at a time, and waits for a
// Response or a Status.
//
// Any incompatible change needs a new value of the setting.
package enqueuewire

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"google.golang.org/protobuf/proto"
)

const (
	// Accept is an HTTP/2 SETTINGS frame that sets the identifier 0xf10c to 1, the version of this
	// protocol.
	Accept = "\x00\x00\x06\x04\x00\x00\x00\x00\x00" + "\xf1\x0c\x00\x00\x00\x01"
	// Hello is the client's offer.
	Hello = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + Accept

	// MaxTaskBytes is the maximum total size of a request's tasks. For larger requests, the saving
	// over gRPC is negligible.
	MaxTaskBytes = 64 << 10
	// MaxRequest bounds the body of a Request.
	MaxRequest = MaxTaskBytes + 4<<10
	// MaxOpen bounds the body of Open.
	MaxOpen = 32 << 10

	// ClientIdle is how long a client keeps an unused connection, well below the idle timeouts of
	// load balancers.
	ClientIdle = 10 * time.Second
	// ServerIdle is the minimum time that a server waits for the next request.
	ServerIdle = 3 * ClientIdle

	headerSize = 5
)

// Kind is the type of a frame.
type Kind byte

// The kinds of frames.
const (
	Open     Kind = iota + 1 // the value of the authorization header, or nothing
	Ready                    // no body; the credentials are valid
	Request                  // a rowlock.v1.EnqueueRequest
	Leader                   // the leader's API address; precedes the Response to a request that was forwarded
	Response                 // a rowlock.v1.EnqueueResponse
	Status                   // a google.rpc.Status: the error of Open or of a request
	Closing                  // no body; the server has not applied, and will not apply, any request to which it has not responded
)

// AppendText appends a frame with the given body.
func AppendText(b []byte, kind Kind, body string) []byte {
	return append(binary.BigEndian.AppendUint32(append(b, byte(kind)), uint32(len(body))), body...)
}

// AppendMessage appends a frame whose body is m.
func AppendMessage(b []byte, kind Kind, m proto.Message) ([]byte, error) {
	start := len(b)
	b, err := proto.MarshalOptions{}.MarshalAppend(AppendText(b, kind, ""), m)
	if err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint32(b[start+1:], uint32(len(b)-start-headerSize))
	return b, nil
}

// ReadHeader starts the next frame. The caller must read its body, which has at most limit bytes.
func ReadHeader(r *bufio.Reader, limit int) (kind Kind, size int, err error) {
	header, err := r.Peek(headerSize)
	if err != nil {
		return 0, 0, err
	}
	kind = Kind(header[0])
	n := binary.BigEndian.Uint32(header[1:])
	if int64(n) > int64(limit) {
		return 0, 0, fmt.Errorf("a frame has %d bytes, want at most %d", n, limit)
	}
	_, err = r.Discard(headerSize)
	return kind, int(n), err
}

// ReadFrame reads a whole frame. The body is valid until the next read from r.
func ReadFrame(r *bufio.Reader, limit int) (kind Kind, body []byte, err error) {
	kind, size, err := ReadHeader(r, limit)
	if err != nil {
		return 0, nil, err
	}
	if size > r.Size() {
		body = make([]byte, size)
		_, err = io.ReadFull(r, body)
	} else if body, err = r.Peek(size); err == nil {
		_, err = r.Discard(size)
	}
	return kind, body, err
}

// Match reads from r until the input either equals want or differs from it, and returns the bytes
// that it read. It never waits for more input after a difference, and never reads more than
// len(want) bytes.
func Match(r io.Reader, want string) (read []byte, matches bool, err error) {
	read = make([]byte, 0, len(want))
	for {
		n, err := r.Read(read[len(read):len(want)])
		read = read[:len(read)+n]
		matches = string(read) == want[:len(read)]
		if !matches || len(read) == len(want) {
			return read, matches, nil
		}
		if err != nil {
			return read, false, err
		}
	}
}
