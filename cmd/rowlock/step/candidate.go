package step

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rowlock/rowlock/cmd/rowlock/cli"
	"github.com/rowlock/rowlock/internal/base/stepsocket"
)

// envCandidate holds the request of the process that 'step candidate' leaves in the background.
// That process has the script's directory and environment, and runs the command whenever the worker
// asks for it.
const envCandidate = "ROWLOCK_STEP_CANDIDATE"

func candidateCommand(p *cli.Program) *cobra.Command {
	cmd := programStepCommand(p, stepsocket.Candidate)
	cmd.Short = "Define a step for 'step first' or 'step all', without running it"
	cmd.Long = `Define a step for 'step first' or 'step all', without running it.

The command runs as in 'step exec' when one of them names it, but has no input. If it loses a race, it
receives SIGTERM and its output is discarded. Print the winner's output with 'step all'.`
	cmd.Example = `  rowlock step candidate dhl -- ./quote dhl; rowlock step candidate ups -- ./quote ups
  carrier=$(rowlock step first carrier dhl ups)
  price=$(rowlock step all "$carrier")`
	return cmd
}

// startCandidate starts the background process of a candidate, and returns the worker's response to
// it.
func startCandidate(p *cli.Program, req stepsocket.Request, command []string) (resp stepsocket.Response, _ error) {
	self, err := os.Executable()
	if err != nil {
		return resp, err
	}
	encoded, err := json.Marshal(req)
	if err != nil {
		return resp, err
	}
	background := exec.Command(self, append([]string{"step", string(req.Op), "background", "--"}, command...)...)
	background.Env = append(slices.Clip(p.Env), envCandidate+"="+string(encoded))
	background.Stderr = cli.Exact(p.Stderr)
	out, err := background.StdoutPipe()
	if err != nil {
		return resp, err
	}
	if err := background.Start(); err != nil {
		return resp, err
	}
	err = json.NewDecoder(out).Decode(&resp)
	return resp, err
}

// serveCandidate is the background process. It prints the worker's first response, and ends when
// the worker closes the connection.
func serveCandidate(ctx context.Context, p *cli.Program, conn net.Conn, command []string) error {
	in := json.NewDecoder(conn)
	out := json.NewEncoder(conn)
	var req stepsocket.Request
	if err := json.Unmarshal([]byte(p.Getenv(envCandidate)), &req); err != nil {
		return err
	}
	p.Env = append(slices.Clip(p.Env), envCandidate+"=") // the command must not inherit it
	if err := out.Encode(req); err != nil {
		return err
	}
	var resp stepsocket.Response
	if err := in.Decode(&resp); err != nil {
		return err
	}
	if err := json.NewEncoder(cli.Exact(p.Stdout)).Encode(resp); err != nil {
		return err
	}
	for in.Decode(&resp) == nil {
		_ = out.Encode(run(context.WithoutCancel(ctx), p, command, req, resp.Key)) // if it fails, so does Decode
	}
	return nil
}
