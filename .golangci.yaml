# Lint rules, each with its reason. Which package may import which is checked in full by test/archtest; the rules below catch
# the same mistakes sooner, in the editor.
version: "2"

run:
  build-tags: [clients, examples, manual, oidc, screenshots, sdks, system] # tests that have their own make target

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck, unused
  enable:
    - bodyclose # a response's body that isn't closed keeps its connection
    - depguard # see below
    - errorlint # wrapped errors are compared with errors.Is and errors.AsType
    - forbidigo # see below
    - gochecknoinits # nothing happens because a package was imported
    - misspell
    - nilerr # an error that was checked and then dropped
    - nolintlint # an exception says which rule it breaks, and why
    - revive # see below
    - sloglint # one form of log lines: a constant message and snake_case keys
    - unconvert
    - usetesting # t.TempDir and t.Context clean up after themselves
    - wastedassign
  settings:
    depguard:
      rules:
        core:
          # The state is a pure function of the log: the core can't reach a clock, a disk, a network or a lock.
          files: ["**/task/*.go", "!**/cmd/**", "!$test"]
          deny:
            - {pkg: os, desc: the core is pure}
            - {pkg: net, desc: the core is pure}
            - {pkg: log, desc: the core is pure}
            - {pkg: sync, desc: the core is pure}
            - {pkg: context, desc: the core is pure}
            - {pkg: math/rand, desc: "randomness travels in the command"}
            - {pkg: crypto/rand, desc: "randomness travels in the command"}
        sdk:
          # Users of the SDK shouldn't have to link the server.
          files: ["**/client/**/*.go", "**/worker/**/*.go", "!**/worker/workertest/*.go", "!**/client/clienttest/*.go"] # doubles use the server's code
          deny:
            - {pkg: github.com/rowlock/rowlock/raftfsm, desc: the SDK talks to servers by the API only}
            - {pkg: github.com/rowlock/rowlock/store, desc: the SDK talks to servers by the API only}
            - {pkg: github.com/rowlock/rowlock/task$, desc: the SDK talks to servers by the API only}
            - {pkg: github.com/hashicorp/raft, desc: the SDK links no server}
            - {pkg: go.etcd.io/bbolt, desc: the SDK links no server}
    errcheck:
      exclude-functions:
        # Closing what was only read can't lose anything, and writing to a terminal has nobody to tell.
        - (io.Closer).Close
        - (*os.File).Close
        - (*github.com/rowlock/rowlock/store/disk.Uncached).Close
        - (*github.com/rowlock/rowlock/client.Client).Close
        - (net.Conn).Close
        - (net.Listener).Close
        - (*google.golang.org/grpc.ClientConn).Close
        - (*go.etcd.io/bbolt.Tx).Rollback
        - fmt.Fprint
        - fmt.Fprintf
        - fmt.Fprintln
        - os.Remove
        - os.RemoveAll
    forbidigo:
      analyze-types: true
      forbid:
        # The core's time is the state's; it would differ between replicas.
        - {pattern: '^time\.(Now|Since|Until|After|AfterFunc|Sleep|Tick|NewTimer|NewTicker)$', msg: the core reads no clock}
        # Only main ends the process: everything else returns its error, so that what is open gets closed.
        - {pattern: '^os\.Exit$', msg: return an error; only main exits}
        # The compiler checks the type that errors.AsType looks for; errors.As panics on a wrong target.
        - {pattern: '^errors\.As$', msg: use errors.AsType}
        # The log is a value that is passed in.
        - {pattern: '^slog\.(Debug|Info|Warn|Error|Default|SetDefault)(Context)?$', msg: use the logger that was passed in}
        - {pattern: '^log\.(Print|Fatal|Panic)', msg: use the *slog.Logger that was passed in}
    nolintlint: {require-explanation: true, require-specific: true}
    revive:
      rules:
        - {name: blank-imports}
        - {name: context-as-argument}
        - {name: error-naming}
        - {name: error-return}
        - {name: errorf}
        - {name: exported, arguments: [disableStutteringCheck]} # what others use is documented
        - {name: import-shadowing, disabled: true}
        - {name: indent-error-flow}
        - {name: package-comments}
        - {name: receiver-naming}
        - {name: superfluous-else}
        - {name: unexported-return}
        - {name: unreachable-code}
    sloglint: {static-msg: true, key-naming-case: snake, no-global: all, forbidden-keys: [time, level, msg, source]} # a line has them already
    staticcheck:
      checks: ["all", "-ST1000", "-QF1008"] # package comments are revive's; embedded fields may be named
  exclusions:
    generated: strict
    rules:
      # The clock rule is the core's; elsewhere a Config carries the clock where it matters.
      - {linters: [forbidigo], path-except: '^task/.+\.go$', text: 'the core reads no clock'}
      - {linters: [forbidigo], path: '_test\.go$', text: 'the core reads no clock'}
      - {linters: [forbidigo], path: '((^|/)main|_test)\.go$', text: 'only main exits'}
      # An unchecked error in a test fails it soon enough.
      - {linters: [errcheck, bodyclose], path: '_test\.go$'}
      # Backup keys are X25519 keys. Existing ones must keep working, and earlier versions must be able to use new ones.
      - {linters: [staticcheck], text: 'SA1019: filippo\.io/age\..*X25519'}
      # The deprecated handlers are the reference for the server's routes.
      # The T of rapid has no TempDir: each round cleans up after itself.
      - {linters: [usetesting], source: 'os\.MkdirTemp', path: 'store/model_test\.go$'}

formatters:
  enable: [gofmt]
