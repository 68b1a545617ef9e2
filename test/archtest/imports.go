package archtest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// everything allows a component to import all others except test.
const everything = "*"

// allowedImports lists the components that each component may import. See component for how packages are assigned.
var allowedImports = map[string][]string{
	"task":      {"protocol"},
	"zoneinfo":  {"input"},
	"protocol":  {},
	"cert":      {"input", "socket", "names"},
	"rowlockv1": {},
	"input":     {},
	"outbound":  {"input"},
	"timing":    {},
	"inprocess": {},
	"level":     {"rowlockv1", "protocol"},
	"longlock":  {},
	"names":     {},
	"nodeerror": {},
	"socket":    {},
	"store":     {"task", "outbound", "nodeerror", "socket", "names"},
	"raftfsm":   {"store", "task", "cert", "timing", "inprocess", "longlock", "nodeerror", "names"},
	"rpc":       {"raftfsm", "task", "cert", "rowlockv1", "input", "outbound", "timing", "inprocess", "longlock", "nodeerror", "socket", "protocol", "level", "names", "zoneinfo"},
	"web":       {"rowlockv1"},
	"client":    {"rowlockv1", "cert", "input", "longlock", "socket", "protocol", "level", "names"},
	"worker":    {"client", "rowlockv1", "input", "outbound", "longlock", "protocol", "level"},
	"internal":  {"task", "store", "raftfsm", "rpc", "rowlockv1", "web", "client", "worker", "cert", "input", "outbound", "timing", "inprocess", "nodeerror", "socket", "protocol", "level", "names", "zoneinfo"},
	"cmd":       {"internal", "task", "store", "raftfsm", "rpc", "rowlockv1", "client", "worker", "cert", "input", "web", "outbound", "inprocess", "socket", "protocol", "timing", "zoneinfo"},
	"embedded":  {"internal", "store", "raftfsm", "rpc", "rowlockv1", "client", "worker", "cert", "inprocess", "nodeerror", "socket", "."}, // its tests use the root
	".":         {"embedded", "store", "client", "worker", "nodeerror", "socket"},
	"examples":  {".", "client", "worker"},
	"test":      {everything},
	"bench":     {everything, "test"}, // benchmarks start servers as the end-to-end tests do
	"deploy":    {},
}

// testTools are the packages that the test files of any package may import. Of the project, they import at most task.
var testTools = []string{
	"internal/test/apifields",
	"internal/test/commands",
	"internal/test/eventually",
	"internal/test/faultproxy",
	"internal/test/memnet",
	"internal/test/process",
	"internal/test/randomyaml",
	"internal/test/stored",
	"internal/test/suite",
}

// validation lists the packages with which clienttest checks requests as the servers do. Only tests link it.
var validation = []string{"rpc/message", "rpc/fault", "task"}

// services lists the services of the API that only the server, package rpc, may import. What two of them share belongs in a
// package such as rpc/message.
var services = []string{"rpc/internal/operations", "rpc/internal/queues", "rpc/internal/schedules", "rpc/internal/tasks"}

// zoneData is the package that embeds time zone data.
const zoneData = "internal/base/zoneinfo"

// zoneUsers lists the packages that may import zoneData although their components may not. The state machine calls none of them.
var zoneUsers = []string{"task/cron", "task/filter", "deploy/zoneinfo"}

// dropsZoneData lists the packages of the SDK that depend on zoneData through rpc/message, but never call it. A test of the relay checks
// that the linker drops the data.
var dropsZoneData = []string{"client/clienttest", "client/outbox/relay"}

// impure matches the standard packages that the state machine must not import.
var impure = regexp.MustCompile(`^(os|os/.*|net|net/.*|math/rand|math/rand/.*|crypto/rand|log|log/.*|sync|sync/.*|context|io/ioutil|runtime|syscall|time/tzdata)$`)

// excepted lists the impure imports that are allowed because they only initialize constant data once.
var excepted = map[string][]string{
	"task/filter": {"sync"}, // the CEL environment
}

// unlinked matches the modules that the SDK must not link.
var unlinked = regexp.MustCompile(`^(github\.com/hashicorp/raft(-boltdb.*)?|go\.etcd\.io/bbolt|github\.com/grpc-ecosystem/grpc-gateway/v2|github\.com/spf13/cobra|github\.com/jackc/pgx/v5)(/|$)`)

// serverLayers lists the components that the SDK, including its test doubles, must not link.
var serverLayers = []string{"store", "raftfsm"}

// unembedded matches what the root package must not link: the S3 client, and routes that are added to http.DefaultServeMux.
var unembedded = regexp.MustCompile(`^(github\.com/minio/minio-go/v7|net/http/pprof)$`)

// component returns the component of a package, given its path within the module. That is its top-level directory, with a few exceptions.
func component(rel string) string {
	if rel == "rpc/rowlockv1" || rel == "internal/base/taskoption" || rel == "internal/base/view" || rel == "internal/base/enqueuewire" { // shared with the SDK
		return "rowlockv1"
	}
	if rel == "internal/base/featurelevel" { // shared by the SDK and the forwarder
		return "level"
	}
	if rel == "internal/base/advice" { // a leaf that the server, the worker and the command line share
		return "input"
	}
	if rel == "internal/base/largevalue" { // a leaf that the server, the SDK and the command line share
		return "input"
	}
	if rel == "internal/base/outbound" { // a leaf that store, rpc and worker share
		return "outbound"
	}
	if rel == "internal/base/aligned" || rel == "internal/base/cpuquota" || rel == "internal/base/sleep" { // leaves that the server's packages share
		return "timing"
	}
	if rel == "internal/base/protocol" { // a leaf that the state machine and the SDK share
		return "protocol"
	}
	if rel == "internal/base/excerpt" { // a leaf that the state machine uses, so it must be as pure as protocol
		return "protocol"
	}
	if rel == zoneData { // a leaf that the server and the command line share
		return "zoneinfo"
	}
	if rel == "internal/base/longlock" { // a leaf that the server and the SDK share
		return "longlock"
	}
	if rel == "internal/base/names" { // a leaf that the server and the SDK share
		return "names"
	}
	if rel == "internal/base/nodeerror" { // a leaf that the server's layers share
		return "nodeerror"
	}
	if rel == "internal/base/unixsocket" { // a leaf that the server and the SDK share
		return "socket"
	}
	if rel == "internal/base/bucket" { // store/bucket without the S3 client
		return "store"
	}
	if rel == "internal/base/inprocess" || rel == "internal/base/network" {
		return "inprocess"
	}
	if rel == "internal/base/leasecontext" || rel == "internal/base/jsonvalue" { // shared by the client and the worker
		return "client"
	}
	if rel == "internal/base/stepsocket" { // the protocol between worker/exec and the command line
		return "worker"
	}
	if rel == "internal/embedded" { // the implementation of the root package
		return "embedded"
	}
	if strings.HasPrefix(rel, "internal/test/") { // support for the tests of all components
		return "test"
	}
	top, _, _ := strings.Cut(rel, "/")
	return top
}

// Imports checks the imports between components, including those of test files.
func Imports(packages []Package) []string {
	var broken []string
	for i := range packages {
		p := &packages[i]
		rel, _ := p.rel(p.ImportPath)
		from := component(rel)
		allowed, known := allowedImports[from]
		if !known {
			broken = append(broken, fmt.Sprintf("%s: %q is not a known component", p.ImportPath, from))
			continue
		}
		for _, path := range unique(p.Imports, p.TestImports, p.XTestImports) {
			target, ours := p.rel(path)
			if !ours || slices.Contains(testTools, target) && !slices.Contains(p.Imports, path) {
				continue
			}
			if slices.Contains(services, target) && rel != "rpc" && rel != target {
				broken = append(broken, fmt.Sprintf("%s imports %s: only the server may import a service", p.ImportPath, path))
				continue
			}
			if target == "internal/base/advice" { // a leaf with which any component suggests a command
				continue
			}
			if target == "internal/base/excerpt" { // a leaf with which any component shortens text
				continue
			}
			if target == zoneData && slices.Contains(zoneUsers, rel) {
				continue
			}
			if rel == "worker/workertest" && target == "task" { // tests of handlers run on the servers' state machine, which is pure
				continue
			}
			if rel == "client/clienttest" && slices.Contains(validation, target) {
				continue
			}
			if rel == "rpc/internal/rpctest" && target == "internal/test/memnet" { // it starts the members of tests
				continue
			}
			if rel == "rpc/activity" && target == "store/disk" { // it creates a file in the data directory
				continue
			}
			if rel == "client/outbox/relay" && target == "internal/outbox" { // the relay of the command line; Links checks what it brings along
				continue
			}
			to := component(target)
			if to == from || slices.Contains(allowed, to) || slices.Contains(allowed, everything) && to != "test" {
				continue
			}
			broken = append(broken, fmt.Sprintf("%s imports %s: %s may not depend on %s", p.ImportPath, path, from, to))
		}
	}
	return broken
}

// Links checks the transitive dependencies of the SDK and the root package.
func Links(packages []Package) []string {
	var broken []string
	for i := range packages {
		p := &packages[i]
		rel, _ := p.rel(p.ImportPath)
		if i := slices.IndexFunc(p.Deps, unembedded.MatchString); rel == "." && i >= 0 {
			broken = append(broken, fmt.Sprintf("%s links %s, which a program that embeds a server must not get", p.ImportPath, p.Deps[i]))
		}
		if from := component(rel); from != "client" && from != "worker" && from != "rowlockv1" {
			continue
		}
		for _, path := range p.Deps {
			if strings.HasPrefix(path, "go.opentelemetry.io/") && !strings.HasSuffix(rel, "/tracing") {
				broken = append(broken, fmt.Sprintf("%s links %s, which only the packages named tracing may", p.ImportPath, path))
			}
			if target, _ := p.rel(path); path == "time/tzdata" || target == zoneData && !slices.Contains(dropsZoneData, rel) {
				broken = append(broken, fmt.Sprintf("%s links %s, but the SDK needs no time zone data", p.ImportPath, path))
			}
			if target, ours := p.rel(path); unlinked.MatchString(path) || ours && slices.Contains(serverLayers, component(target)) {
				broken = append(broken, fmt.Sprintf("%s links %s, which no user of the SDK should have to", p.ImportPath, path))
			}
		}
	}
	return broken
}

// unique merges lists of import paths.
func unique(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}
