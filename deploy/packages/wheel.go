package main

import (
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
)

// wheel returns the Python package rowlock-server. The binary is its script, so installers put it
// on the PATH and no interpreter stands between it and its signals. See
// https://packaging.python.org/specifications/binary-distribution-format/.
func (r release) wheel(b binary) (file, error) {
	name := "rowlock_server-" + r.version
	info := name + ".dist-info/"
	files := []file{{name + ".data/scripts/rowlock", 0o755, b.content}}

	metadata := fmt.Appendf(nil, "Metadata-Version: 2.4\nName: rowlock-server\nVersion: %s\nSummary: %s\nProject-URL: Source, %s\n"+
		"License-Expression: %s\n", r.version, summary, repository, license)
	for _, f := range r.licenses {
		metadata = fmt.Appendf(metadata, "License-File: %s\n", f.name)
		files = append(files, file{info + "licenses/" + f.name, f.mode, f.content})
	}
	wheel := []byte("Wheel-Version: 1.0\nGenerator: rowlock\nRoot-Is-Purelib: false\n")
	for _, tag := range b.wheelTags {
		wheel = fmt.Appendf(wheel, "Tag: py3-none-%s\n", tag)
	}
	files = append(files, file{info + "METADATA", 0o644, metadata}, file{info + "WHEEL", 0o644, wheel})

	var record []byte
	for _, f := range files {
		sum := sha256.Sum256(f.content)
		record = fmt.Appendf(record, "%s,sha256=%s,%d\n", f.name, base64.RawURLEncoding.EncodeToString(sum[:]), len(f.content))
	}
	content, err := zipped(append(files, file{info + "RECORD", 0o644, fmt.Appendf(record, "%sRECORD,,\n", info)}))
	return file{name + "-py3-none-" + strings.Join(b.wheelTags, ".") + ".whl", 0o644, content}, err
}

func zipped(files []file) ([]byte, error) {
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	for _, f := range files {
		header := &zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: modified}
		header.SetMode(f.mode)
		w, err := archive.CreateHeader(header)
		if err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := archive.Close()
	return out.Bytes(), err
}
