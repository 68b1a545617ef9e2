package kubelet

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

const imageUser = 65532

type imageConfig struct {
	entrypoint, link string // the program, and its link in PATH
	env              []string
}

// image is read from the Containerfile.
var image = sync.OnceValue(func() imageConfig {
	text, err := os.ReadFile(repository + "/deploy/Containerfile")
	if err != nil {
		panic(err)
	}
	find := func(pattern string) string { return string(regexp.MustCompile(pattern).FindSubmatch(text)[1]) }
	return imageConfig{find(`(?m)^ENTRYPOINT \["([^"]+)"\]$`), find(`ln -s /rowlock /image(\S+)`), strings.Fields(find(`(?m)^ENV (.+)$`))}
})

// resolveEnv computes the container's environment.
func (p *pod) resolveEnv() error {
	p.env = append([]string{"HOSTNAME=" + p.Name, "KUBERNETES_SERVICE_HOST=" + p.cluster.network.node(), "KUBERNETES_SERVICE_PORT=443"}, image().env...)
	for _, from := range p.container.EnvFrom {
		secret, err := p.cluster.api.Secrets(p.Namespace).Get(p.alive, from.SecretRef.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		for name, value := range secret.Data {
			p.env = append(p.env, name+"="+string(value))
		}
	}
	for _, v := range p.container.Env {
		if from := v.ValueFrom; from != nil {
			if from.FieldRef == nil {
				return fmt.Errorf("the source of %s is not supported", v.Name)
			}
			v.Value = p.field(from.FieldRef)
		}
		p.env = append(p.env, v.Name+"="+v.Value)
	}
	return nil
}

func (p *pod) field(selector *corev1.ObjectFieldSelector) string {
	if label, ok := strings.CutPrefix(selector.FieldPath, "metadata.labels"); ok {
		return p.Labels[strings.Trim(label, "[']")]
	}
	return map[string]string{"metadata.name": p.Name, "metadata.namespace": p.Namespace}[selector.FieldPath]
}

// expand replaces $(NAME) with the variable's value.
func (p *pod) expand(arg string) string {
	for _, variable := range p.env {
		name, value, _ := strings.Cut(variable, "=")
		arg = strings.ReplaceAll(arg, "$("+name+")", value)
	}
	return arg
}

// start runs a command in the container's network, root directory and environment, as its user.
func (p *pod) start(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) (*exec.Cmd, error) {
	program := args[0]
	if dir, name := path.Split(image().link); program == name && slices.Contains(p.env, "PATH="+path.Clean(dir)) {
		program = image().link
	}
	if !path.IsAbs(program) {
		return nil, fmt.Errorf("%s is not in the image", program)
	}
	security := p.Spec.SecurityContext
	command := exec.CommandContext(ctx, program, args[1:]...)
	command.Dir, command.Env, command.Stdin, command.Stdout, command.Stderr = "/", p.env, stdin, stdout, stderr
	command.WaitDelay = 10 * time.Second
	command.SysProcAttr = &syscall.SysProcAttr{Chroot: p.root(), Pdeathsig: syscall.SIGKILL, Credential: &syscall.Credential{
		Uid: uint32(ptr.Deref(security.RunAsUser, imageUser)), Gid: uint32(ptr.Deref(security.RunAsGroup, 0)), Groups: []uint32{uint32(p.fsGroup())},
	}}
	return command, p.sandbox.do(command.Start)
}

func (p *pod) fsGroup() int { return int(ptr.Deref(p.Spec.SecurityContext.FSGroup, 0)) }
