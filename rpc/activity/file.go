package activity

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"github.com/rowlock/rowlock/store/disk"
)

// The history file is fileHeader followed by records: recordMarker, the length and the CRC-32C of
// an encoded step as little-endian 32-bit integers, and the step. New versions of steps are
// appended. The order of records does not matter, and a reader skips damage by searching for the
// next marker.
const (
	fileHeader   = "rowlock activity 1\n"
	recordMarker = "\xffstp"
	recordHeader = len(recordMarker) + 8

	// The file is rewritten when it exceeds twice the size of the history by compactionSlack.
	compactionSlack = 1 << 20
	maxFileBytes    = 128 << 20
)

var (
	errDamaged   = errors.New("the file is damaged or has an unknown format")
	errDiskShort = errors.New("the free disk space is reserved for tasks")
)

// file stores the history. Appends are not fsynced: a power failure loses the newest steps, like
// any other gap.
type file struct {
	path string
	size int64 // 0 if the file is missing, damaged or incomplete; the next save then rewrites it
}

// load passes each intact step to take, even if it returns an error.
func (f *file) load(take func(*step)) error {
	in, err := os.Open(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	data := make([]byte, min(info.Size(), maxFileBytes))
	n, err := io.ReadFull(in, data)
	if intact := readRecords(data[:n], take); err == nil && (!intact || int64(n) != info.Size()) {
		err = errDamaged
	}
	if err == nil {
		f.size = int64(n)
	}
	return err
}

func readRecords(data []byte, take func(*step)) (intact bool) {
	data, intact = bytes.CutPrefix(data, []byte(fileHeader))
	for len(data) > 0 {
		if s := parseRecord(data); s != nil {
			take(s)
			data = data[recordHeader+len(s.data):]
			continue
		}
		intact = false
		next := bytes.Index(data[1:], []byte(recordMarker))
		if next < 0 {
			break
		}
		data = data[1+next:]
	}
	return intact
}

// parseRecord returns the step at the start of data, or nil.
func parseRecord(data []byte) *step {
	if len(data) < recordHeader || !bytes.HasPrefix(data, []byte(recordMarker)) {
		return nil
	}
	size := binary.LittleEndian.Uint32(data[recordHeader-8:])
	checksum := binary.LittleEndian.Uint32(data[recordHeader-4:])
	data = data[recordHeader:]
	if int64(size) > int64(min(len(data), tiers[0].stepBytes)) || crc32.Checksum(data[:size], castagnoli) != checksum {
		return nil
	}
	s, _ := parseStep(data[:size]) // nil for a later format
	return s
}

func recordBytes(steps []*step) (n int64) {
	for _, s := range steps {
		n += int64(recordHeader + len(s.data))
	}
	return n
}

func appendRecords(b []byte, steps []*step) []byte {
	for _, s := range steps {
		b = binary.LittleEndian.AppendUint32(append(b, recordMarker...), uint32(len(s.data)))
		b = append(binary.LittleEndian.AppendUint32(b, s.version.checksum), s.data...)
	}
	return b
}

// save appends the changed steps, or rewrites the file from the history, whose size is live. It
// writes at most available bytes.
func (f *file) save(h *history, changed []*step, live, available int64) (err error) {
	size := f.size
	f.size = 0
	if added := recordBytes(changed); size > 0 && size+added <= 2*live+compactionSlack {
		if added > available {
			return errDiskShort
		}
		if err := appendFile(f.path, appendRecords(nil, changed)); err != nil {
			return err
		}
		f.size = size + added
		return nil
	}
	steps := h.all()
	size = int64(len(fileHeader)) + recordBytes(steps)
	if size > available {
		return errDiskShort
	}
	if err := replaceFile(f.path, appendRecords(append(make([]byte, 0, size), fileHeader...), steps)); err != nil {
		return err
	}
	f.size = size
	return nil
}

func appendFile(path string, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	out, err := disk.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = out.Write(data)
	return errors.Join(err, out.Close())
}

// replaceFile leaves either the old or the new contents after a crash.
func replaceFile(path string, data []byte) error {
	out, err := disk.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(out.Name())
	_, err = out.Write(data)
	if err = errors.Join(err, out.Sync(), out.Close()); err != nil {
		return err
	}
	return os.Rename(out.Name(), path)
}
