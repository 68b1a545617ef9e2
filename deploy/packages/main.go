// Packages wraps rowlock binaries in wheels and npm packages, and prints their checksums in the
// format of sha256sum. It runs at the root of the repository, after 'make licences'. The same
// binaries give the same packages.
//
// Usage: packages DIRECTORY BINARY…
package main

import (
	"crypto/sha256"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	summary    = "The server and command line of Rowlock, the distributed task scheduler"
	license    = "Apache-2.0"
	repository = "https://github.com/rowlock/rowlock"
)

// platform has the names that Python and Node.js use for an operating system and architecture.
type platform struct {
	wheelTags []string
	os, cpu   string
}

// platforms has the targets of .goreleaser.yaml. The Linux binaries are static, so one wheel serves
// both glibc and musl. Go needs macOS 12.
var platforms = map[string]platform{
	"darwin_amd64": {[]string{"macosx_12_0_x86_64"}, "darwin", "x64"},
	"darwin_arm64": {[]string{"macosx_12_0_arm64"}, "darwin", "arm64"},
	"linux_amd64":  {[]string{"manylinux2014_x86_64", "manylinux_2_17_x86_64", "musllinux_1_2_x86_64"}, "linux", "x64"},
	"linux_arm64":  {[]string{"manylinux2014_aarch64", "manylinux_2_17_aarch64", "musllinux_1_2_aarch64"}, "linux", "arm64"},
}

// modified is the time of all packaged files. It is the one that npm uses.
var modified = time.Date(1985, time.October, 26, 8, 15, 0, 0, time.UTC)

// file is a package, or a file in one.
type file struct {
	name    string
	mode    fs.FileMode
	content []byte
}

// binary is the program for one platform.
type binary struct {
	platform
	content []byte
}

// release is what the packages of all platforms have in common.
type release struct {
	version  string
	licenses []file
}

func main() {
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "packages:", err)
		os.Exit(1)
	}
}

func run(args []string, checksums io.Writer) error {
	if len(args) < 2 {
		return errors.New("usage: packages DIRECTORY BINARY…")
	}
	r, err := readRelease()
	if err != nil {
		return err
	}
	binaries := make([]binary, len(args)-1)
	for i, path := range args[1:] {
		if binaries[i], err = readBinary(path); err != nil {
			return err
		}
	}
	packages, err := r.packages(binaries)
	if err != nil {
		return err
	}
	for _, p := range packages {
		if err := os.WriteFile(filepath.Join(args[0], p.name), p.content, p.mode); err != nil {
			return err
		}
		fmt.Fprintf(checksums, "%x  %s\n", sha256.Sum256(p.content), p.name)
	}
	return nil
}

func readRelease() (release, error) {
	version, err := os.ReadFile("cmd/rowlock/VERSION")
	if err != nil {
		return release{}, err
	}
	r := release{version: strings.TrimSpace(string(version))}
	for _, path := range []string{"LICENSE", "bin/THIRD-PARTY-LICENSES.txt"} {
		content, err := os.ReadFile(path)
		if err != nil {
			return release{}, err
		}
		r.licenses = append(r.licenses, file{filepath.Base(path), 0o644, content})
	}
	return r, nil
}

// readBinary takes the platform from the binary itself, so that no package can have the wrong one.
func readBinary(path string) (binary, error) {
	info, err := buildinfo.ReadFile(path)
	if err != nil {
		return binary{}, err
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	target := settings["GOOS"] + "_" + settings["GOARCH"]
	p, ok := platforms[target]
	if !ok {
		return binary{}, fmt.Errorf("%s is built for %s, which is not a released platform", path, target)
	}
	content, err := os.ReadFile(path)
	return binary{p, content}, err
}

// packages returns the npm launcher, and a wheel and an npm package for each binary.
func (r release) packages(binaries []binary) ([]file, error) {
	launcher, err := r.npmLauncher(binaries)
	if err != nil {
		return nil, err
	}
	packages := []file{launcher}
	for _, b := range binaries {
		for _, build := range []func(binary) (file, error){r.wheel, r.npmBinary} {
			p, err := build(b)
			if err != nil {
				return nil, err
			}
			packages = append(packages, p)
		}
	}
	return packages, nil
}
