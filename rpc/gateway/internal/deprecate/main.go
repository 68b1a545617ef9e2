// Command deprecate is a protoc plugin that runs protoc-gen-grpc-gateway and marks the functions
// that it exports as deprecated. That generator has no option for it.
package main

import (
	"fmt"
	"os"
	"os/exec"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/pluginpb"
)

const (
	exported = "\nfunc Register"
	notice   = "\n//\n// Deprecated: Send HTTP requests to a server's HTTP address, which serves the same routes."
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	generator := exec.Command("protoc-gen-grpc-gateway")
	generator.Stdin = os.Stdin
	generator.Stderr = os.Stderr
	out, err := generator.Output()
	if err != nil {
		return err
	}
	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(out, &response); err != nil {
		return err
	}
	for _, file := range response.GetFile() {
		file.Content = new(strings.ReplaceAll(file.GetContent(), exported, notice+exported))
	}
	if out, err = proto.Marshal(&response); err == nil {
		_, err = os.Stdout.Write(out)
	}
	return err
}
