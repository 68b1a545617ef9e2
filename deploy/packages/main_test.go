package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestPlatformsAreThoseOfTheRelease(t *testing.T) {
	var released []string
	for _, list := range regexp.MustCompile(`targets: .*`).FindAllString(string(must(os.ReadFile("../../.goreleaser.yaml"))), -1) {
		for _, target := range regexp.MustCompile(`([a-z]+_[a-z0-9]+)[\w.]*`).FindAllStringSubmatch(list, -1) {
			released = append(released, target[1])
		}
	}
	slices.Sort(released)
	if got := slices.Sorted(maps.Keys(platforms)); !slices.Equal(got, released) {
		t.Errorf("got the platforms %q, want %q", got, released)
	}
}

// TestPackagesRoundTrip packages random binaries for all platforms, and reads them back.
func TestPackagesRoundTrip(t *testing.T) {
	r := release{"1.2.3", []file{{"LICENSE", 0o644, []byte("terms")}}}
	for seed := range byte(5) {
		source := rand.NewChaCha8([32]byte{seed})
		var binaries []binary
		optional := map[string]any{}
		for _, target := range slices.Sorted(maps.Keys(platforms)) {
			b := binary{platforms[target], make([]byte, source.Uint64()%100_000)}
			source.Read(b.content)
			binaries, optional["@rowlock/server-"+b.os+"-"+b.cpu] = append(binaries, b), "1.2.3"
		}
		packages := must(r.packages(binaries))
		if !reflect.DeepEqual(packages, must(r.packages(binaries))) {
			t.Errorf("seed %d: two builds differ", seed)
		}
		checkNpm(t, packages[0], "server", file{"launcher.cjs", 0o755, launcher}, map[string]any{"optionalDependencies": optional})
		for i, b := range binaries {
			checkWheel(t, packages[1+2*i], b)
			checkNpm(t, packages[2+2*i], "server-"+b.os+"-"+b.cpu, file{"rowlock", 0o755, b.content},
				map[string]any{"os": []any{b.os}, "cpu": []any{b.cpu}})
		}
	}
}

func checkWheel(t *testing.T, wheel file, b binary) {
	t.Helper()
	const info = "rowlock_server-1.2.3.dist-info/"
	files := map[string]file{}
	record := ""
	for _, f := range must(zip.NewReader(bytes.NewReader(wheel.content), int64(len(wheel.content)))).File {
		content := must(io.ReadAll(must(f.Open())))
		files[f.Name] = file{f.Name, f.Mode(), content}
		if sum := sha256.Sum256(content); f.Name != info+"RECORD" {
			record += fmt.Sprintf("%s,sha256=%s,%d\n", f.Name, base64.RawURLEncoding.EncodeToString(sum[:]), len(content))
		}
	}
	checkFiles(t, wheel.name, files, file{"rowlock_server-1.2.3.data/scripts/rowlock", 0o755, b.content},
		file{info + "licenses/LICENSE", 0o644, []byte("terms")}, file{info + "RECORD", 0o644, []byte(record + info + "RECORD,,\n")})
	var tags []string
	for _, match := range regexp.MustCompile(`Tag: py3-none-(.*)`).FindAllSubmatch(files[info+"WHEEL"].content, -1) {
		tags = append(tags, string(match[1]))
	}
	if want := "rowlock_server-1.2.3-py3-none-" + strings.Join(tags, ".") + ".whl"; wheel.name != want || !slices.Equal(tags, b.wheelTags) {
		t.Errorf("%s has the tags %q, want %q", wheel.name, tags, b.wheelTags)
	}
}

func checkNpm(t *testing.T, p file, name string, program file, fields map[string]any) {
	t.Helper()
	files := map[string]file{}
	archive := tar.NewReader(must(gzip.NewReader(bytes.NewReader(p.content))))
	for header, err := archive.Next(); !errors.Is(err, io.EOF); header, err = archive.Next() {
		path := strings.TrimPrefix(must(header, err).Name, "package/")
		files[path] = file{path, header.FileInfo().Mode(), must(io.ReadAll(archive))}
	}
	checkFiles(t, p.name, files, program, file{"LICENSE", 0o644, []byte("terms")})
	var manifest map[string]any
	if err := json.Unmarshal(files["package.json"].content, &manifest); err != nil {
		t.Fatal(err)
	}
	maps.Copy(fields, map[string]any{"name": "@rowlock/" + name, "version": "1.2.3", "scripts": nil})
	for field, want := range fields {
		if !reflect.DeepEqual(manifest[field], want) {
			t.Errorf("%s: %s is %v, want %v", p.name, field, manifest[field], want)
		}
	}
}

func checkFiles(t *testing.T, name string, files map[string]file, want ...file) {
	t.Helper()
	for _, w := range want {
		if got := files[w.name]; got.mode != w.mode || !bytes.Equal(got.content, w.content) {
			t.Errorf("%s: %s has mode %v and %d bytes, want mode %v and the %d given bytes", name, w.name, got.mode, len(got.content), w.mode, len(w.content))
		}
	}
}

func TestReadBinaryRefusesOtherFiles(t *testing.T) {
	if _, err := readBinary("launcher.cjs"); err == nil || !strings.Contains(err.Error(), "launcher.cjs") {
		t.Errorf("got error %v, want one that names the file", err)
	}
}
