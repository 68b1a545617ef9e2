package main

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// serveRestate starts one node on loopback, and returns the addresses of its ingress and admin APIs, separated by a comma.
func serveRestate(ctx context.Context, h *host, scripts string) (addrs, version string, err error) {
	program, err := h.program("restate-server", stepsInstall, filepath.Join(scripts, "node_modules/@restatedev/restate-server-*/bin"))
	if err != nil {
		return "", "", err
	}
	ports, err := h.ports(3)
	if err != nil {
		return "", "", err
	}
	ingress, admin, fabric := address(ports[0]), address(ports[1]), address(ports[2])
	cmd := exec.Command(program, "--no-logo", "--base-dir", filepath.Join(h.dir, "data"), "--listen-mode", "tcp", "--bind-ip", "127.0.0.1",
		"--advertised-host", "127.0.0.1", "--bind-address", fabric, "--advertised-address", "http://"+fabric)
	cmd.Env = append(neutralEnvironment(), "RESTATE_DISABLE_TELEMETRY=true", "RESTATE_LOG_FILTER=warn",
		"RESTATE_INGRESS__BIND_ADDRESS="+ingress, "RESTATE_ADMIN__BIND_ADDRESS="+admin,
		"RESTATE_LOG_SERVER__ROCKSDB_DISABLE_WAL_FSYNC=false")
	if err := h.run(cmd, syscall.SIGKILL); err != nil {
		return "", "", err
	}
	err = h.await(ctx, func(ctx context.Context) error {
		if err := getOK(ctx, "http://"+admin+"/health"); err != nil {
			return err
		}
		return getOK(ctx, "http://"+ingress+"/restate/health")
	})
	if err != nil {
		return "", "", err
	}
	return ingress + "," + admin, "Restate " + strings.TrimPrefix(output(ctx, program, "--version"), "restate-server "), nil
}

func getOK(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return nil
}
