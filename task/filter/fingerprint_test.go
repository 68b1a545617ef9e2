package filter

import (
	"fmt"
	"testing"

	"github.com/rowlock/rowlock/task"
)

func normalized(text string) string { return string(normalize(nil, text)) }

// TestNormalize uses error messages typical of Go, Python and Java programs.
func TestNormalize(t *testing.T) {
	for text, want := range map[string]string{
		// Go
		`dial tcp 10.0.0.7:5432: connect: connection refused`: `dial tcp <n>: connect: connection refused`,
		`dial tcp [fe80::1%eth0]:443: i/o timeout`:            `dial tcp [fe#::<n>eth#]:<n>: i/o timeout`,
		`Get "https://api.example.com/v1/users/42": context deadline exceeded (Client.Timeout exceeded while awaiting headers)`: `Get <text>: context deadline exceeded (Client.Timeout exceeded while awaiting headers)`,
		`open /var/spool/mail/8412.eml: no such file or directory`:                                                              `open <path>: no such file or directory`,
		`strconv.Atoi: parsing "12x": invalid syntax`:                                                                           `strconv.Atoi: parsing <text>: invalid syntax`,
		`runtime error: index out of range [5] with length 3`:                                                                   `runtime error: index out of range [<n>] with length <n>`,
		"panic: boom\n\ngoroutine 17 [running]:\nmain.send(0xc000012345)\n\t/src/mail/send.go:42 +0x1d":                         `panic: boom goroutine <n> [running]: main.send(<id>) <path> +<id>`,
		`attempt timed out after 30.000 s`:                                                                                      `attempt timed out after <n> s`,
		`rpc error: code = Unavailable desc = error reading from server: EOF`:                                                   `rpc error: code = Unavailable desc = error reading from server: EOF`,
		`user 6f9619ff-8b86-d011-b42d-00cf4fc964ff is locked`:                                                                   `user <id> is locked`,
		`commit 92905ed1f4 not found in refs`:                                                                                   `commit <id> not found in refs`,
		// Python
		"Traceback (most recent call last):\n  File \"/app/worker.py\", line 88, in run\n    send(msg)\nKeyError: 'customer_17'":                                                                                                                    `Traceback (most recent call last): File <text>, line <n>, in run send(msg) KeyError: <text>`,
		`requests.exceptions.ConnectionError: HTTPSConnectionPool(host='api.example.com', port=443): Max retries exceeded with url: /v1/x?id=9 (Caused by NewConnectionError('<urllib3.connection.HTTPSConnection object at 0x7f3c2a1b>: Failed'))`: `requests.exceptions.ConnectionError: HTTPSConnectionPool(host=<text>, port=<n>): Max retries exceeded with url: <path> (Caused by NewConnectionError(<text>))`,
		`ValueError: invalid literal for int() with base 10: 'abc'`: `ValueError: invalid literal for int() with base <n>: <text>`,
		`psycopg2.errors.UniqueViolation: duplicate key value violates unique constraint "users_email_key" DETAIL: Key (email)=(ada@example.com) already exists.`: `psycopg#.errors.UniqueViolation: duplicate key value violates unique constraint <text> DETAIL: Key (email)=(ada@example.com) already exists.`,
		// Java
		`java.lang.NullPointerException: Cannot invoke "String.length()" because "<local1>" is null`:                                                                                                        `java.lang.NullPointerException: Cannot invoke <text> because <text> is null`,
		"java.sql.SQLTransientConnectionException: HikariPool-1 - Connection is not available, request timed out after 30001ms.\n\tat com.zaxxer.hikari.pool.HikariPool.getConnection(HikariPool.java:197)": `java.sql.SQLTransientConnectionException: HikariPool-<n> - Connection is not available, request timed out after <n>. at com.zaxxer.hikari.pool.HikariPool.getConnection(HikariPool.java:<n>)`,
		`com.example.OrderException: Order ORD20260114X77 of tenant_12 failed at 2026-01-14T10:11:12.345Z`:                                                                                                  `com.example.OrderException: Order <id> of tenant_# failed at <n>`,
		// IDs with a prefix, and names that only resemble them
		`no such customer: cus_NffrFeUfNV2Hib`:             `no such customer: <id>`,
		`request req_011CSHoEeqs5C35K2UUqR7Fy failed`:      `request <id> failed`,
		`sk_test_4eC39HqLyjWD, 7_4eC39HqLyjWD.`:            `<id>, <id>.`,
		`s3_access_denied s3_upload_timeout`:               `s#_access_denied s#_upload_timeout`,
		`cus_NffrFeUfNV2 job_123456789012`:                 `cus_NffrFeUfNV# job_#`,
		`s3_authentication NffrFeUfNV2Hib_ a1b2c3d4e5f6_x`: `s#_authentication NffrFeUfNV#Hib_ a#b#c#d#e#f#_x`,
		// Text that must not be masked, and edge cases
		`can't connect, didn't answer`:                `can't connect, didn't answer`,
		`it's the server's fault`:                     `it's the server's fault`,
		`and/or a/b`:                                  `and/or a/b`,
		`C:\Users\ada\x.txt is missing`:               `<path> is missing`,
		`  spaces   and` + "\n\ttabs ":                `spaces and tabs`,
		`disk is 93.5% full, 12 GB left`:              `disk is <n> full, <n> GB left`,
		`Müller's "Straße" 7`:                         `Müller's <text> <n>`,
		`read \\nas\share: a_b://c c://d >/e /f/: 9:`: `read <path>: a_b://c <path> >/e <path>: <n>:`,
		`id_7 and 0x1f, 12e4 of a1b2c3d4e5`:           `id_# and <id>, <n> of <id>`,
		``:                                            ``,
	} {
		if got := normalized(text); got != want {
			t.Errorf("%s\n got %s\nwant %s", text, got, want)
		}
	}
}

// TestFingerprintGroupsSimilarErrors checks that similar errors share a fingerprint and different errors do not.
func TestFingerprintGroupsSimilarErrors(t *testing.T) {
	same := [][2]string{
		{"dial tcp 10.0.0.7:5432: i/o timeout", "dial tcp 192.168.1.1:80: i/o timeout"},
		{`no user "ada"`, `no user "bob smith"`},
		{"task 000000000001A: gone", "task 00000000ZZ9PQ: gone"},
		{"took 1.5s", "took 350ms"},
	}
	for _, x := range same {
		if PrintOf(x[0]) != PrintOf(x[1]) {
			t.Errorf("%q and %q differ: %q, %q", x[0], x[1], normalized(x[0]), normalized(x[1]))
		}
	}
	if PrintOf("connection refused") == PrintOf("connection reset") {
		t.Error("two errors have one fingerprint")
	}
	p := PrintOf("connection refused")
	if again, err := ParsePrint(p.String()); err != nil || again != p || len(p.String()) != 16 {
		t.Errorf("%s: %s %v", p, again, err)
	}
	for _, bad := range []string{"", "12", "x123456789abcdef", "0123456789abcdef0"} {
		if _, err := ParsePrint(bad); err == nil {
			t.Errorf("%q was accepted, want an error", bad)
		}
	}
	expired := &task.Task{State: task.DeadLetter, Reason: task.ReasonExpired}
	if Fingerprint(expired) != PrintOf("expired") {
		t.Error("a task that never failed does not have the fingerprint of its reason")
	}
}

// FuzzNormalize checks that normalize never panics, and that its output grows only by the size of the masks.
func FuzzNormalize(f *testing.F) {
	for _, text := range []string{`dial "x" /a/b 12.5`, `'`, `\\\\a`, "a://b", "0x", "\xff\xfe1"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got := normalized(text); len(got) > 6*len(text) {
			t.Errorf("%d bytes of %d", len(got), len(text))
		}
	})
}

// TestPrintsMatchesFingerprint checks that the cache returns correct results, including when entries evict each other.
func TestPrintsMatchesFingerprint(t *testing.T) {
	var p Prints
	for i := range 10_000 {
		x := &task.Task{State: task.DeadLetter, Errors: []task.AttemptError{{Message: fmt.Sprintf("disk%d of host %d: gone", i%3000, i%7)}}}
		if got, want := p.Of(x), Fingerprint(x); got != want {
			t.Fatalf("%q: %s, want %s", x.Errors[0].Message, got, want)
		}
	}
	if expired := (&task.Task{State: task.DeadLetter, Reason: task.ReasonExpired}); p.Of(expired) != Fingerprint(expired) {
		t.Error("a task that never failed does not have the fingerprint of its reason")
	}
}

func BenchmarkFingerprint(b *testing.B) {
	x := dead()
	b.ReportAllocs()
	for b.Loop() {
		Fingerprint(x)
	}
}

// BenchmarkPrints measures both repeated messages and messages that all differ in a number.
func BenchmarkPrints(b *testing.B) {
	for _, texts := range []int{20, 100_000} {
		b.Run(fmt.Sprint("texts=", texts), func(b *testing.B) {
			tasks := make([]*task.Task, texts)
			for i := range tasks {
				x := *dead()
				x.Errors = []task.AttemptError{{Message: fmt.Sprintf("dial tcp 10.0.%d.7:%d: i/o timeout", i%256, i)}}
				tasks[i] = &x
			}
			var p Prints
			i := 0
			for b.Loop() {
				p.Of(tasks[i%texts])
				i++
			}
		})
	}
}
