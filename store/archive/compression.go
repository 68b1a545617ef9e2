package archive

import (
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
)

// maxWindow limits the memory, in bytes, that a damaged body can make the decoder allocate. A
// Writer uses at most half of it.
const maxWindow = 64 << 20

// Encoders and decoders are reused. Each has a window of several megabytes, which is larger than
// most log archives.
var (
	encoders [zstd.SpeedBestCompression + 1]sync.Pool // by level
	decoders sync.Pool
)

// encoder compresses one body.
type encoder struct {
	*zstd.Encoder
	pool *sync.Pool
}

func newEncoder(to io.Writer, level zstd.EncoderLevel) (encoder, error) {
	pool := &encoders[level]
	if e, ok := pool.Get().(*zstd.Encoder); ok {
		e.Reset(to)
		return encoder{e, pool}, nil
	}
	e, err := zstd.NewWriter(to, zstd.WithEncoderLevel(level), zstd.WithEncoderConcurrency(1))
	return encoder{e, pool}, err
}

// finish ends the body. The encoder must not be used afterwards.
func (e encoder) finish() error {
	if err := e.Close(); err != nil {
		return err
	}
	e.Reset(nil)
	e.pool.Put(e.Encoder)
	return nil
}

// newDecoder returns a decoder that starts no goroutines, and therefore need not be closed.
func newDecoder(from io.Reader) (*zstd.Decoder, error) {
	if d, ok := decoders.Get().(*zstd.Decoder); ok {
		return d, d.Reset(from)
	}
	return zstd.NewReader(from, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
}

// releaseDecoder returns d to the pool. d may be in any state.
func releaseDecoder(d *zstd.Decoder) {
	if d.Reset(nil) == nil {
		decoders.Put(d)
	}
}
