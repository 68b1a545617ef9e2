package cronfile

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func convert(t *testing.T, text string) (schedules []Schedule, notes string) {
	t.Helper()
	c := Converter{Queue: "q", System: NamesUsers([]byte(text))}
	if err := c.Add("file", []byte(text)); err != nil {
		t.Fatal(err)
	}
	schedules, list := c.Result()
	return schedules, strings.Join(list, "\n")
}

func expect(t *testing.T, schedules []Schedule, want ...string) {
	t.Helper()
	var got []string
	for _, s := range schedules {
		payload, _ := json.Marshal(s.Task.Payload)
		got = append(got, fmt.Sprintf("%s|%s|%s|%s", s.Name, s.Spec.Expression, s.Spec.TimeZone, payload))
	}
	if a, b := strings.Join(got, "\n"), strings.Join(want, "\n"); a != b {
		t.Errorf("got\n%s\nwant\n%s", a, b)
	}
}

func expectNotes(t *testing.T, notes string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(notes, w) {
			t.Errorf("no note %q in\n%s", w, notes)
		}
	}
}

func TestCrontab(t *testing.T) {
	const text = `# m h dom mon dow command
MAILTO=ops@example.com
20 3 * * 1-6	./backup.sh  --full
@reboot ./start
CRON_TZ = "europe/berlin"
  0 */24 * * * cd /srv; nice python3 backup.py
0 0 31 2 * ./disabled
A='x y'
@weekly date +\%F`
	for _, end := range []string{"\n", "\r\n", "\r"} {
		schedules, notes := convert(t, strings.ReplaceAll(text, "\n", end))
		expect(t, schedules,
			`backup-78fed0|20 3 * * mon-sat||{"command":"./backup.sh  --full","once":true}`,
			`backup-add69f|0 0 * * *|Europe/Berlin|{"command":"cd /srv; nice python3 backup.py","once":true}`,
			`date-2c30f6|@weekly|Europe/Berlin|{"command":"export A='x y'; date +%F","once":true}`)
		expectNotes(t, notes, "file:2: MAILTO", "file:4: skipped", "file:7: skipped")
	}
	schedules, _ := convert(t, "17 * * * * root run-parts /etc/cron.hourly\n@daily app report\n")
	expect(t, schedules, `run-parts-cron-hourly-c4cfd8|17 * * * *||{"command":"run-parts /etc/cron.hourly","user":"root","once":true}`,
		`report-71b27c|@daily||{"command":"report","user":"app","once":true}`)
}

// TestCommandsRunAsInCron runs converted commands in a shell, and checks that variables and standard input arrive unchanged.
func TestCommandsRunAsInCron(t *testing.T) {
	text := rapid.StringOfN(rapid.RuneFrom([]rune(`a '"$;%#é`+"`")), 0, 8, -1)
	rapid.Check(t, func(t *rapid.T) {
		value, stdin := text.Draw(t, "value"), text.Draw(t, "stdin")
		var c Converter
		file := "V=\"" + value + "\"\n* * * * * printf '\\%s|' \"$V\"; cat%" + strings.ReplaceAll(stdin, "%", `\%`) + "%end"
		if err := c.Add("file", []byte(file)); err != nil {
			t.Fatal(err)
		}
		payload, _ := c.schedules[0].Task.Payload.(Command)
		out, err := exec.CommandContext(t.Context(), "/bin/sh", "-c", payload.Command).Output()
		if err != nil || string(out) != value+"|"+stdin+"\nend\n" {
			t.Fatalf("%s printed %q: %v", payload.Command, out, err)
		}
	})
}

func TestCronJobs(t *testing.T) {
	schedules, notes := convert(t, `---
apiVersion: v1
kind: ConfigMap
---
apiVersion: batch/v1
kind: CronJob
metadata: {name: tidy, namespace: shop}
spec:
  schedule: "5 4 */2 * 1"
  timeZone: Asia/Tokyo
  concurrencyPolicy: Replace
  startingDeadlineSeconds: 200
  suspend: true
  jobTemplate:
    spec:
      backoffLimit: 0
      activeDeadlineSeconds: 600
      template:
        spec:
          restartPolicy: Never
          securityContext: {}
          volumes: [{name: data}]
          containers:
          - {name: main, image: tidy, args: [--days, 007], env: [{name: A, value: b}, {name: KEY, valueFrom: {secretKeyRef: {name: s}}}]}
          - {name: proxy}
---
{"apiVersion": "v1", "kind": "List", "items": [{"kind": "CronJob", "metadata": {"name": "tidy", "namespace": "blog"},
  "spec": {"schedule": "CRON_TZ=UTC @hourly"}}]}
---
`)
	expect(t, schedules, `shop.tidy|5 4 1-31/2 * mon|Asia/Tokyo|{"image":"tidy","args":["--days","007"],"env":{"A":"b"}}`,
		`blog.tidy|@hourly|UTC|{}`)
	expectNotes(t, notes, "kind ConfigMap", "not converted: volumes, variable KEY, container proxy")
	for i, want := range []string{"terminate true {skip 200} 1 600", "allow false {fire_once 1} 7 0"} {
		s := schedules[i]
		if got := fmt.Sprintf("%v %v %v %v %v", s.Overlap, s.Paused, s.Misfire, s.Task.MaxAttempts, s.Task.TimeoutSeconds); got != want {
			t.Errorf("%s has the policies %s, want %s", s.Name, got, want)
		}
	}
}

func TestMalformedInputIsRefused(t *testing.T) {
	const cronJob = "kind: CronJob\nmetadata: {name: a}\n"
	for text, want := range map[string]string{
		"@daily a\n0 9 * * *":                                    "line 2",
		"0 9, 17 * * * ./report":                                 "starts with a time field",
		"0 0 9 * * mon ./report":                                 "starts with a time field",
		"61 * * * * ./report":                                    "want 0 to 59",
		"CRON_TZ=Mars/Base\n@daily a":                            "is unknown",
		cronJob + "spec: {}":                                     "spec.schedule is missing",
		cronJob + "spec: {schedule: [1]}":                        "line 3",
		cronJob + "spec: {schedule: a, schedule: b}":             "already defined",
		cronJob + "spec: {schedule: a, concurrencyPolicy: Skip}": "want Allow",
		cronJob + "spec:\n  schedule: {{ .Values.schedule }}":    "helm template",
	} {
		if err := new(Converter).Add("file", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}
