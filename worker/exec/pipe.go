package exec

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
)

// pipe copies a program's output up to the point at which the program exited. It cannot read until
// EOF, because a process that the program left running may hold the pipe open. A timeout would lose
// output if the machine stalls. The worker therefore writes a marker to the pipe after the program
// exits, and reads up to that marker.
type pipe struct {
	to          io.Writer // must accept every write
	read, write *os.File
	marker      []byte // the marker; it is random, so no program can write it
	done        chan struct{}
	drain       bool // output after the marker is discarded, so that a background process does not get SIGPIPE
}

func (c Config) openPipe(to io.Writer) (*pipe, error) {
	read, write, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("exec: %w", err)
	}
	p := &pipe{to: to, read: read, write: write, marker: []byte(rand.Text()), done: make(chan struct{}), drain: c.Crontab}
	if a := c.account; a != nil {
		_ = write.Chown(int(a.uid), int(a.gid)) // needed only to open /dev/stdout and /dev/stderr by name
	}
	go func() {
		defer read.Close()
		p.copy()
		if p.drain {
			_, _ = io.Copy(io.Discard, read)
		}
	}()
	return p, nil
}

// close returns once all output has been copied. Call it only after the program has exited.
func (p *pipe) close() {
	_, _ = p.write.Write(p.marker) // fails if reading failed
	_ = p.write.Close()
	<-p.done
}

// withPipes connects cmd's output to printed, calls run, and returns once all output has been copied.
func (c Config) withPipes(cmd *exec.Cmd, printed *capture, run func() error) error {
	stdout, stderr := printed.writers()
	out, err := c.openPipe(stdout)
	if err != nil {
		return err
	}
	defer out.close()
	problems, err := c.openPipe(stderr)
	if err != nil {
		return err
	}
	defer problems.close()
	cmd.Stdout = out.write
	cmd.Stderr = problems.write
	return run()
}

func (p *pipe) copy() {
	defer close(p.done)
	buf := make([]byte, 32<<10)
	kept := 0 // trailing bytes that may be the start of the marker
	for {
		n, err := p.read.Read(buf[kept:])
		text := buf[:kept+n]
		if last := bytes.Index(text, p.marker); last >= 0 {
			_, _ = p.to.Write(text[:last])
			return
		}
		kept = min(len(text), len(p.marker))
		if err != nil {
			kept = 0
		}
		for !bytes.HasPrefix(p.marker, text[len(text)-kept:]) {
			kept--
		}
		if sure := text[:len(text)-kept]; len(sure) > 0 {
			_, _ = p.to.Write(sure)
		}
		if err != nil {
			return
		}
		copy(buf, text[len(text)-kept:])
	}
}
