package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rowlock/rowlock/internal/test/process"
)

func (c *featureCosts) startProgram(ctx context.Context, r *featureRig, through string) (featureProgram, error) {
	binary, err := filepath.Abs(c.binary)
	if err != nil {
		return nil, err
	}
	env := []string{
		"ROWLOCK_ADDR=" + r.node.API,
		"ROWLOCK_URL=http://" + r.node.HTTP,
		"BENCH_DATABASE=" + c.database,
		"BENCH_ROWLOCK=" + binary,
		"BENCH_EXPORTS=" + r.dir,
		"PYTHONPATH=" + filepath.Join(c.root, "sdk/python"),
		"PYTHONDONTWRITEBYTECODE=", // or every process would compile the SDK
	}
	if r.keys != "" {
		env = append(env, "ROWLOCK_PAYLOAD_KEYS="+r.keys)
	}
	file := filepath.Join(c.root, "bench/features/program")
	switch through {
	case "go":
		return startGoProgram(ctx, r)
	case "python":
		return startSDKProgram(c.python, file+".py", env)
	case "typescript":
		return startSDKProgram("node", file+".mjs", env)
	case "cli":
		return startShellProgram(file+".sh", env), nil
	default:
		return newREST(r.node.HTTP), nil
	}
}

// sdkProgram is the Python or TypeScript program. It reads a line with the routine, size and queue of each run, and prints the sum.
type sdkProgram struct {
	*process.Process
	requests *os.File
	runs     int
}

// sumLine matches an answer among the lines that a worker logs.
var sumLine = regexp.MustCompile(`(?m)^sum (.*)\n`)

func startSDKProgram(interpreter, file string, env []string) (featureProgram, error) {
	stdin, requests, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	p, err := process.Start(interpreter, process.Options{Args: []string{file}, Env: env, Stdin: stdin})
	if err != nil {
		return nil, errors.Join(err, requests.Close())
	}
	return &sdkProgram{Process: p, requests: requests}, nil
}

func (p *sdkProgram) do(ctx context.Context, run *featureRun) (int, error) {
	if _, err := fmt.Fprintln(p.requests, run.routine, run.size, run.queue); err != nil {
		return 0, fmt.Errorf("%w; the process logged: %s", err, p.Stderr)
	}
	var answers [][]string
	err := whileRunning(ctx, p.Process, func() (bool, error) {
		answers = sumLine.FindAllStringSubmatch(p.Stdout.String(), -1)
		return len(answers) > p.runs, nil
	})
	if err != nil {
		return 0, err
	}
	p.runs++
	return strconv.Atoi(answers[p.runs-1][1])
}

func (p *sdkProgram) cpu() (time.Duration, error) { return preciseCPU(p.PID()) }

func (p *sdkProgram) close() error { return errors.Join(p.requests.Close(), p.Kill()) }

// shellProgram is the script that uses the command line. It runs once for each run, and prints tasks as JSON.
type shellProgram struct {
	file     string
	env      []string
	endpoint *httptest.Server // returns each payload to `rowlock worker --http`
}

func startShellProgram(file string, env []string) shellProgram {
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		payload, _ := io.ReadAll(r.Body) // a short result fails the run
		_, _ = w.Write(payload)
	}))
	return shellProgram{file, append(env, "BENCH_ENDPOINT="+endpoint.URL), endpoint}
}

func (p shellProgram) do(ctx context.Context, run *featureRun) (int, error) {
	options := process.Options{Args: []string{p.file, run.routine, strconv.Itoa(run.size), run.queue}, Env: p.env}
	options.Stdin = strings.NewReader(shellInput(run))
	var output bytes.Buffer // a process.Log would drop the start
	options.Change = func(cmd *exec.Cmd) { cmd.Stdout = &output }
	if _, err := outputOf(ctx, "bash", options); err != nil || output.Len() == 0 {
		return 0, err
	}
	var printed any
	err := json.Unmarshal(output.Bytes(), &printed)
	return sumPrinted(printed), err
}

// shellInput returns the file that a user would have for a routine, so that the script spends no time on writing it.
func shellInput(run *featureRun) string {
	var input any
	switch run.routine {
	case "large":
		input = newRecords(run.size)
	case "workflows":
		input = map[string]any{"queue": "default", "tasks": eachNumber(run.size, func(n int) any {
			task := map[string]any{"ref": strconv.Itoa(n), "payload": n}
			if n > 1 {
				task["dependencies"] = []string{strconv.Itoa(n - 1)}
			}
			return task
		})}
	default:
		input = eachNumber(run.size, func(n int) any { return map[string]int{"payload": n} })
	}
	text, _ := json.Marshal(input) // cannot fail
	return string(text)
}

// sumPrinted adds up the numbers in printed tasks: the result of each, or else its payload, or the IDs of the records in either.
func sumPrinted(value any) (sum int) {
	switch value := value.(type) {
	case float64:
		return int(value)
	case []any:
		for _, item := range value {
			sum += sumPrinted(item)
		}
	case map[string]any:
		switch value["state"] {
		case "completed":
			return sumPrinted(value["result"])
		case "pending":
			return sumPrinted(value["payload"])
		default:
			return sumPrinted(value["id"])
		}
	}
	return sum
}

// cpu returns the time of this process's children that have ended, which includes their descendants.
func (shellProgram) cpu() (time.Duration, error) {
	var used syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_CHILDREN, &used)
	return time.Duration(used.Utime.Nano() + used.Stime.Nano()), err
}

func (p shellProgram) close() error {
	p.endpoint.Close()
	return nil
}
