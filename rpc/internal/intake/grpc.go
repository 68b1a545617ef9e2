package intake

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/rowlock/rowlock/rpc/fault"
	"github.com/rowlock/rowlock/rpc/message"
)

const (
	// frameSize is how much is read from a stream at a time.
	frameSize = 16 << 10
	// decompressorSize estimates the state of a gzip reader.
	decompressorSize = 64 << 10
)

// transportStream is the stream that grpc.ServerTransportStreamFromContext returns. RecvMsg buffers
// and decompresses a whole message before it calls a codec or an interceptor, so the only way to
// charge a message as it arrives is to read it from here. grpc-go does not promise these methods:
// if an upgrade changes them, every test that sends a request fails.
type transportStream interface {
	ReadMessageHeader(header []byte) error
	Read(n int) (mem.BufferSlice, error)
	RecvCompress() string
	WriteStatus(s *status.Status) error
}

// frameReader reads one length-prefixed message; see
// https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md.
type frameReader struct {
	stream transportStream
	header [5]byte
	left   int
}

func newFrameReader(ctx context.Context) (*frameReader, error) {
	stream, ok := grpc.ServerTransportStreamFromContext(ctx).(transportStream)
	if !ok {
		return nil, fmt.Errorf("grpc-go %s is not supported: its streams cannot be read incrementally", grpc.Version)
	}
	return &frameReader{stream: stream}, nil
}

var (
	errTruncated = fault.Invalid("the stream ended in the middle of a message")
	errNotSingle = fault.Invalid("this method takes exactly one request message")
)

// next starts the next message, or returns io.EOF.
func (f *frameReader) next() error {
	err := f.stream.ReadMessageHeader(f.header[:])
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return errTruncated
	}
	if err != nil {
		return err
	}
	size := int64(binary.BigEndian.Uint32(f.header[1:]))
	if err := CheckSize(size); err != nil {
		return err
	}
	f.left = int(size)
	return nil
}

// CheckSize refuses a message that is too large for the protocol. grpc-go's status for it,
// RESOURCE_EXHAUSTED, would invite a retry.
func CheckSize(size int64) error {
	if size > message.MaxMessage {
		return fault.New(codes.InvalidArgument, "too_large",
			"the request is too large (%d bytes as protobuf, limit %d bytes): %s", size, message.MaxMessage, fault.ShrinkRequest)
	}
	return nil
}

func (f *frameReader) Read(p []byte) (int, error) {
	if f.left == 0 {
		return 0, io.EOF
	}
	data, err := f.stream.Read(min(len(p), f.left, frameSize))
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return 0, errTruncated
	}
	if err != nil {
		return 0, err
	}
	n := data.CopyTo(p)
	data.Free()
	f.left -= n
	return n, nil
}

func (f *frameReader) Abort() { f.fail(ErrSlow) }

// fail closes the stream with an error.
func (f *frameReader) fail(err error) {
	_ = f.stream.WriteStatus(fault.Status(err)) // fails only if the client is gone
}

// ReadProto decodes the request of the unary gRPC method whose context is ctx.
func (r *Request) ReadProto(ctx context.Context, m proto.Message) error {
	f, err := newFrameReader(ctx)
	if err != nil {
		return err
	}
	return r.decodeProto(ctx, f, m, true)
}

// decodeProto reads the next message. If single is set, it must be the only one.
func (r *Request) decodeProto(ctx context.Context, f *frameReader, m proto.Message, single bool) error {
	read := r.readSingle
	if !single {
		if err := f.next(); err != nil { // a stream may be idle between messages
			return err
		}
		read = r.readMessage
	}
	return r.receiveProto(ctx, f, m, func(s *share, limit int) ([]byte, error) { return read(s, f, limit) })
}

func (r *Request) readSingle(s *share, f *frameReader, limit int) ([]byte, error) {
	if err := f.next(); errors.Is(err, io.EOF) {
		return nil, errNotSingle
	} else if err != nil {
		return nil, err
	}
	data, err := r.readMessage(s, f, limit)
	if err != nil {
		return nil, err
	}
	if err := f.next(); !errors.Is(err, io.EOF) {
		return nil, cmp.Or(err, errNotSingle)
	}
	return data, nil
}

// readMessage reads the message that f.next started. A compressed message is limited and charged by
// its uncompressed size.
func (r *Request) readMessage(s *share, f *frameReader, limit int) ([]byte, error) {
	if f.left > limit {
		return nil, tooLarge(limit)
	}
	if f.header[0] == 0 {
		return r.readAll(s, f, max(f.left, 1), limit)
	}
	compressor := encoding.GetCompressor(f.stream.RecvCompress())
	if compressor == nil || f.header[0] != 1 {
		return nil, fault.Invalid("the message's compression flag does not match its grpc-encoding header")
	}
	if err := s.charge(r, decompressorSize); err != nil {
		return nil, err
	}
	var data []byte
	plain, err := compressor.Decompress(f)
	if err == nil {
		data, err = r.readAll(s, plain, 0, limit)
		if closer, ok := plain.(io.Closer); ok {
			_ = closer.Close() // returns the decompressor to its pool
		}
	}
	if fault.Status(err).Code() == codes.Internal { // an error of the decompressor itself
		return nil, fault.Invalid("the message cannot be decompressed: %v", err)
	}
	if err == nil && f.left > 0 {
		return nil, errMalformed
	}
	return data, err
}

// Stream is a server stream whose messages are read within a budget. Each holds its memory until
// the next one is requested.
type Stream struct {
	grpc.ServerStream
	budget  *Budget
	frames  *frameReader
	single  bool
	started bool

	// Handlers may receive in a goroutine that outlives them, so RecvMsg can race with Release.
	held     atomic.Pointer[Request]
	released atomic.Bool
}

// NewStream wraps a stream. Release must be called when its handler has returned.
func (b *Budget) NewStream(in grpc.ServerStream, info *grpc.StreamServerInfo) (*Stream, error) {
	f, err := newFrameReader(in.Context())
	if err != nil {
		return nil, err
	}
	return &Stream{ServerStream: in, budget: b, frames: f, single: !info.IsClientStream}, nil
}

// RecvMsg implements grpc.ServerStream. As in grpc-go, any error but io.EOF closes the stream.
func (s *Stream) RecvMsg(into any) error {
	m, ok := into.(proto.Message)
	if !ok {
		return fmt.Errorf("cannot decode into a %T", into)
	}
	s.releaseMessage()
	if s.single && s.started {
		return io.EOF
	}
	s.started = true
	r := s.budget.NewRequest()
	err := r.decodeProto(s.Context(), s.frames, m, s.single)
	s.held.Store(r)
	if err != nil || s.released.Load() {
		s.releaseMessage()
	}
	if err != nil && !errors.Is(err, io.EOF) {
		s.frames.fail(err)
	}
	return err
}

// Release returns the stream's memory to the budget.
func (s *Stream) Release() {
	s.released.Store(true)
	s.releaseMessage()
}

func (s *Stream) releaseMessage() {
	if r := s.held.Swap(nil); r != nil {
		r.Release()
	}
}
