// Package postgres starts PostgreSQL servers for tests.
//
// This package is not for applications; see docs/reference/go-packages.md.
package postgres

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// Database is a private PostgreSQL server that listens only on a Unix socket.
type Database struct {
	t   testing.TB
	dir string
}

// Start starts a server, or skips the test if PostgreSQL is not installed. PostgreSQL refuses to run as root, so a test that runs as root
// starts it as the user nobody.
func Start(t testing.TB) *Database {
	t.Helper()
	initdb, err := exec.LookPath("initdb")
	if err != nil {
		found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
		if len(found) == 0 {
			t.Skip("no PostgreSQL is installed")
		}
		initdb = found[0]
	}
	if initdb, err = filepath.EvalSymlinks(initdb); err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "rowlock-pg-") //nolint:usetesting // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	attributes := &syscall.SysProcAttr{}
	if os.Getuid() == 0 {
		nobody, err := user.Lookup("nobody")
		if err != nil {
			t.Fatal(err)
		}
		uid, _ := strconv.Atoi(nobody.Uid)
		gid, _ := strconv.Atoi(nobody.Gid)
		if err := os.Chown(dir, uid, gid); err != nil {
			t.Fatal(err)
		}
		attributes.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}
	data := filepath.Join(dir, "data")
	program := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(filepath.Dir(initdb), name), args...)
		cmd.Dir, cmd.SysProcAttr = dir, attributes
		return cmd
	}
	if out, err := program("initdb", "-D", data, "-U", "app", "-A", "trust", "--no-sync", "-E", "UTF8", "--locale", "C").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	control := func(args ...string) {
		t.Helper()
		cmd := program("pg_ctl", append([]string{"-D", data, "-w", "-l", filepath.Join(dir, "log")}, args...)...)
		if err := cmd.Run(); err != nil {
			log, _ := os.ReadFile(filepath.Join(dir, "log"))
			t.Errorf("pg_ctl %s: %v\n%s", args[0], err, log)
		}
	}
	control("-o", "-c listen_addresses='' -c unix_socket_directories="+dir+" -c fsync=off", "start")
	t.Cleanup(func() {
		stop := exec.Command(filepath.Join(filepath.Dir(initdb), "pg_ctl"), "-D", data, "-w", "-m", "immediate", "stop")
		stop.Dir, stop.SysProcAttr = dir, attributes
		if out, err := stop.CombinedOutput(); err != nil {
			t.Errorf("pg_ctl stop: %v\n%s", err, out)
		}
	})
	return &Database{t, dir}
}

// DSN returns the connection string.
func (d *Database) DSN() string { return "host=" + d.dir + " user=app dbname=postgres" }

// Run executes statements.
func (d *Database) Run(sql string) { d.t.Helper(); d.Query(sql) }

// Query returns psql's unaligned output, without headers.
func (d *Database) Query(sql string) string { d.t.Helper(); return d.QueryIn("postgres", sql) }

// QueryIn is like Query, but uses the named database.
func (d *Database) QueryIn(name, sql string) string {
	d.t.Helper()
	cmd := exec.Command("psql", "-v", "ON_ERROR_STOP=1", "-qAtc", sql, "host="+d.dir+" user=app dbname="+name)
	cmd.Env = append(os.Environ(), "PGCLIENTENCODING=UTF8")
	out, err := cmd.CombinedOutput()
	if err != nil {
		d.t.Fatalf("%v: %s", err, out)
	}
	return strings.TrimSpace(string(out))
}
