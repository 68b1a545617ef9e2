package main

import (
	"cmp"
	_ "embed"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/zoneinfo"
	"github.com/rowlock/rowlock/internal/render"
)

// sourceVersion is the version of this source tree. 'make version' copies it to the SDKs, the chart
// and the release configuration.
//
//go:embed VERSION
var sourceVersion string

// buildVersion replaces sourceVersion if the linker sets it, as in 'make build
// VERSION=1.2.3-patched'.
var buildVersion string

// buildCommit is set by the linker (-X main.buildCommit=…) for builds in which the go command
// embeds no VCS information.
var buildCommit string

const unknown = "unknown"

func versionCommand(p *cli.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the version, commit and Go release of this binary",
		Example: "  rowlock version -o json",
		Args:    cli.Args(0, 0),
	}
	out := p.OutputFlag(cmd)
	cmd.RunE = func(*cobra.Command, []string) error {
		v := version()
		v.TimeZoneData = zoneinfo.Version()
		return out.Print(v, func(t *render.Table) {
			t.Pair("version", v.Version)
			t.Pair("commit", v.Commit)
			if v.Modified {
				t.Pair("modified", "yes")
			}
			t.Pair("built from", v.CommitTime)
			t.Pair("go", v.Go+" "+v.Platform)
			t.Pair("time zones", v.TimeZoneData)
		})
	}
	return cmd
}

// versionInfo describes the build of this binary.
type versionInfo struct {
	Version    string `json:"version"`
	Commit     string `json:"commit"`
	CommitTime string `json:"commit_time,omitempty"`
	// Modified reports whether the working tree had uncommitted changes.
	Modified bool   `json:"modified"`
	Go       string `json:"go_version"`
	Platform string `json:"platform"`
	// TimeZoneData is the version of the data that the binary uses on this host.
	TimeZoneData string `json:"time_zone_data"`
}

func version() versionInfo {
	v := versionInfo{Version: buildVersion, Commit: buildCommit, Go: runtime.Version(), Platform: fmt.Sprintf("%s/%s", runtime.GOOS, runtime.GOARCH)}
	if build, ok := debug.ReadBuildInfo(); ok {
		v.record(build)
	}
	v.Version = cmp.Or(v.Version, strings.TrimSpace(sourceVersion))
	v.Commit = cmp.Or(v.Commit, unknown)
	return v
}

// record copies the VCS information that the go command embedded. Its commit takes precedence over
// buildCommit.
func (v *versionInfo) record(build *debug.BuildInfo) {
	for _, setting := range build.Settings {
		switch setting.Key {
		case "vcs.revision":
			v.Commit = setting.Value
		case "vcs.time":
			v.CommitTime = setting.Value
		case "vcs.modified":
			v.Modified = setting.Value == "true"
		}
	}
}

// line returns the output of --version.
func (v versionInfo) line() string {
	return fmt.Sprintf("rowlock %s, commit %s, %s %s", v.Version, v.Commit, v.Go, v.Platform)
}
