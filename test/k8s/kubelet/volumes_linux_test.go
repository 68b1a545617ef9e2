package kubelet

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// secretDelay is how often mounted Secrets are updated. A real kubelet takes a minute or more.
const secretDelay = 2 * time.Second

func (p *pod) root() string { return filepath.Join(p.dir, "root") }

func (p *pod) volumeDir(name string) string {
	if claim := p.claims[name]; claim != "" {
		return claim
	}
	return filepath.Join(p.dir, "volumes", name)
}

// project writes or updates the files of the Secret, ConfigMap and projected volumes.
func (p *pod) project() error {
	for _, v := range p.Spec.Volumes {
		if s := v.Secret; s != nil {
			secret := &corev1.SecretProjection{LocalObjectReference: corev1.LocalObjectReference{Name: s.SecretName}, Items: s.Items}
			v.Projected = &corev1.ProjectedVolumeSource{DefaultMode: s.DefaultMode, Sources: []corev1.VolumeProjection{{Secret: secret}}}
		}
		if c := v.ConfigMap; c != nil {
			config := &corev1.ConfigMapProjection{LocalObjectReference: c.LocalObjectReference, Items: c.Items}
			v.Projected = &corev1.ProjectedVolumeSource{DefaultMode: c.DefaultMode, Sources: []corev1.VolumeProjection{{ConfigMap: config}}}
		}
		if v.Projected == nil {
			if v.EmptyDir == nil && v.PersistentVolumeClaim == nil {
				return fmt.Errorf("the source of volume %s is not supported", v.Name)
			}
			continue
		}
		files := map[string][]byte{}
		for _, source := range v.Projected.Sources {
			if err := p.read(source, files); err != nil {
				return err
			}
		}
		dir := p.volumeDir(v.Name)
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		for name, content := range files {
			file := filepath.Join(dir, name)
			if old, err := os.ReadFile(file); err == nil && bytes.Equal(old, content) {
				continue
			}
			next := dir + ".next"
			err := errors.Join(os.WriteFile(next, content, os.FileMode(*v.Projected.DefaultMode)), os.Chown(next, 0, p.fsGroup()), os.Rename(next, file))
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// read adds the files of a source.
func (p *pod) read(source corev1.VolumeProjection, files map[string][]byte) error {
	api := p.cluster.api
	switch {
	case source.Secret != nil:
		secret, err := api.Secrets(p.Namespace).Get(p.alive, source.Secret.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		for _, item := range source.Secret.Items {
			if files[item.Path] = secret.Data[item.Key]; files[item.Path] == nil {
				return fmt.Errorf("the Secret %s has no key %s", secret.Name, item.Key)
			}
		}
	case source.ConfigMap != nil:
		config, err := api.ConfigMaps(p.Namespace).Get(p.alive, source.ConfigMap.Name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		for _, item := range source.ConfigMap.Items {
			files[item.Path] = []byte(config.Data[item.Key])
		}
		if len(source.ConfigMap.Items) == 0 {
			for key, content := range config.Data {
				files[key] = []byte(content)
			}
		}
	case source.DownwardAPI != nil:
		for _, item := range source.DownwardAPI.Items {
			files[item.Path] = []byte(p.field(item.FieldRef))
		}
	case source.ServiceAccountToken != nil:
		if p.token == "" {
			request, err := api.ServiceAccounts(p.Namespace).CreateToken(p.alive, p.Spec.ServiceAccountName,
				&authenticationv1.TokenRequest{}, metav1.CreateOptions{})
			if err != nil {
				return err
			}
			p.token = request.Status.Token
		}
		files[source.ServiceAccountToken.Path] = []byte(p.token)
	}
	return nil
}

// mount creates the container's root directory, which its user cannot write to, and mounts the volumes.
func (p *pod) mount() error {
	in := func(name string) string { return filepath.Join(p.root(), name) }
	resolver := fmt.Sprintf("search %s.svc.%s svc.%[2]s %[2]s\nnameserver %s\noptions ndots:5\n", p.Namespace, domain, p.cluster.network.node())
	err := errors.Join(
		os.MkdirAll(in("etc"), 0o755), os.MkdirAll(filepath.Dir(in(image().link)), 0o755),
		os.Link(binary, in(image().entrypoint)), os.Symlink(image().entrypoint, in(image().link)),
		os.WriteFile(in("etc/resolv.conf"), []byte(resolver), 0o644),
		os.WriteFile(in("etc/hosts"), []byte("127.0.0.1 localhost\n"+p.sandbox.address+" "+p.Name+"\n"), 0o644),
	)
	if err != nil {
		return err
	}
	for _, m := range p.container.VolumeMounts {
		from, to := p.volumeDir(m.Name), in(m.MountPath)
		if _, err := os.Stat(from); err != nil { // an emptyDir or a new claim, with the mode that many provisioners use
			if err := errors.Join(os.MkdirAll(from, 0o755), os.Chown(from, 0, p.fsGroup()), os.Chmod(from, 0o777|os.ModeSetgid)); err != nil {
				return err
			}
		}
		if err := errors.Join(os.MkdirAll(to, 0o755), unix.Mount(from, to, "", unix.MS_BIND, "")); err != nil {
			return err
		}
		p.mounts = append(p.mounts, to)
	}
	return nil
}

func (p *pod) unmount() error {
	for _, at := range p.mounts {
		if err := unix.Unmount(at, unix.MNT_DETACH); err != nil {
			return err
		}
	}
	return os.RemoveAll(p.dir)
}
