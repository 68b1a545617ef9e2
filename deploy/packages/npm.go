package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	_ "embed" // for the launcher
	"encoding/json"
	"errors"
	"maps"
	"slices"
)

//go:embed launcher.cjs
var launcher []byte

// npmName returns the name of a platform's package within the scope @rowlock. The launcher derives
// the same name.
func (p platform) npmName() string { return "server-" + p.os + "-" + p.cpu }

// npmLauncher returns @rowlock/server, which provides the command. It has the package of each
// binary as an optional dependency, of which npm installs the one that matches the machine. It
// names no platform that was not built, because npm would ask the registry for it.
func (r release) npmLauncher(binaries []binary) (file, error) {
	optional := map[string]string{}
	for _, b := range binaries {
		optional["@rowlock/"+b.npmName()] = r.version
	}
	return r.npm("server", file{"launcher.cjs", 0o755, launcher}, map[string]any{
		"main":                 "launcher.cjs",
		"bin":                  map[string]string{"rowlock": "launcher.cjs"},
		"engines":              map[string]string{"node": ">=20"},
		"optionalDependencies": optional,
	})
}

// npmBinary returns the package of one platform.
func (r release) npmBinary(b binary) (file, error) {
	return r.npm(b.npmName(), file{"rowlock", 0o755, b.content}, map[string]any{
		"os":              []string{b.os},
		"cpu":             []string{b.cpu},
		"preferUnplugged": true, // Yarn would leave the binary in a zip file
	})
}

// npm returns a package with a program, under the file name that 'npm pack' would give it.
func (r release) npm(name string, program file, fields map[string]any) (file, error) {
	manifest := map[string]any{
		"name":        "@rowlock/" + name,
		"version":     r.version,
		"description": summary,
		"license":     license,
		"repository":  map[string]string{"type": "git", "url": "git+" + repository + ".git"},
	}
	maps.Copy(manifest, fields)
	text, err := json.MarshalIndent(manifest, "", "  ")
	if err != nil {
		return file{}, err
	}
	content, err := tarball(slices.Concat([]file{{"package.json", 0o644, text}, program}, r.licenses))
	return file{"rowlock-" + name + "-" + r.version + ".tgz", 0o644, content}, err
}

func tarball(files []file) ([]byte, error) {
	var out bytes.Buffer
	compressor := gzip.NewWriter(&out)
	archive := tar.NewWriter(compressor)
	for _, f := range files {
		header := &tar.Header{Name: "package/" + f.name, Mode: int64(f.mode), Size: int64(len(f.content)), ModTime: modified}
		if err := archive.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := archive.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := errors.Join(archive.Close(), compressor.Close())
	return out.Bytes(), err
}
