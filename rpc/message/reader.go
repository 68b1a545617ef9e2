package message

import "io"

// reader presents a sequence of stream messages as an io.Reader.
type reader struct {
	next func() ([]byte, error)
	rest []byte
}

// NewReader returns a reader of first, followed by the data from each call to next until next
// returns an error.
func NewReader(first []byte, next func() ([]byte, error)) io.Reader {
	return &reader{next: next, rest: first}
}

// Read implements io.Reader.
func (p *reader) Read(b []byte) (int, error) {
	for len(p.rest) == 0 {
		data, err := p.next()
		if err != nil {
			return 0, err
		}
		p.rest = data
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}
