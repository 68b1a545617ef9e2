//go:build clients

package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rowlock/rowlock/internal/test/process"
)

// javaLibraries are Debian's jars for protobuf and for gRPC over Netty.
const javaLibraries = `protobuf guava geronimo-annotation-1.3-spec perfmark-api grpc-api grpc-context grpc-core grpc-netty grpc-protobuf
	grpc-protobuf-lite grpc-stub netty-buffer netty-codec netty-codec-http netty-codec-http2 netty-common netty-handler netty-resolver
	netty-transport`

// project is a user's directory, with the files of one directory of testdata, and a server.
type project struct {
	t      *testing.T
	dir    string
	server *process.Node
}

func newProject(t *testing.T, language string) project {
	t.Helper()
	binary, err := process.Build(t.Context(), t.TempDir())
	check(t, err)
	server, err := process.StartNode(t.Context(), binary, nil, "dev", "--data-dir", t.TempDir())
	check(t, err)
	t.Cleanup(func() { server.Kill() })
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata", language))))
	return project{t, dir, server}
}

func (p project) run(script string) {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), "bash", "-euc", script)
	cmd.Dir = p.dir
	if output, err := cmd.CombinedOutput(); err != nil {
		p.t.Fatalf("%s: %v\n%s", script, err, output)
	}
}

// generate runs the first shell block in a section of the manual.
func (p project) generate(section string) {
	p.t.Helper()
	_, text, _ := strings.Cut(read(p.t, root+"/docs/api/clients.md"), "\n## "+section+"\n")
	_, text, _ = strings.Cut(text, "```sh\n")
	script, _, found := strings.Cut(text, "```")
	if !found {
		p.t.Fatalf("the section %q has no commands", section)
	}
	p.run(strings.ReplaceAll(script, "localhost:7302", p.server.HTTP))
}

func TestJavaClient(t *testing.T) {
	p := newProject(t, "java")
	check(t, os.CopyFS(filepath.Join(p.dir, "rpc", "java"), os.DirFS(root+"/rpc/java")))
	p.generate("Java")
	classPath := "classes"
	for _, name := range strings.Fields(javaLibraries) {
		classPath += ":/usr/share/java/" + name + ".jar"
	}
	t.Setenv("CLASSPATH", classPath)
	p.run("javac -J-XX:TieredStopAtLevel=1 -proc:none -encoding UTF-8 -d classes src/main/java/rowlock/v1/*.java Main.java")
	p.run("java Main " + p.server.API)
}

func TestCSharpClient(t *testing.T) {
	modules, err := filepath.Abs("node_modules")
	check(t, err)
	t.Setenv("PATH", filepath.Join(modules, ".bin")+":"+os.Getenv("PATH"))
	t.Setenv("NSWAG_BINARIES", filepath.Join(modules, "nswag", "bin", "binaries", "Net100"))
	// The SDK must not use the network or the user's home directory.
	t.Setenv("DOTNET_CLI_HOME", t.TempDir())
	t.Setenv("DOTNET_CLI_TELEMETRY_OPTOUT", "true")
	t.Setenv("DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE", "true")
	t.Setenv("DOTNET_GENERATE_ASPNET_CERTIFICATE", "false")
	t.Setenv("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "true")
	p := newProject(t, "csharp")
	p.generate("C#")
	p.run("dotnet build --disable-build-servers --output out -consoleLoggerParameters:ErrorsOnly")
	p.run("dotnet out/Program.dll http://" + p.server.HTTP)
}
