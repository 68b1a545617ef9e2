package server

import (
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/rowlock/rowlock/cert"
	"github.com/rowlock/rowlock/client"
)

// memberCredentials authenticate a member to its own cluster: by certificate, or by token without
// TLS.
type memberCredentials struct {
	security *cert.Security
	token    string
}

func (c Config) credentials() memberCredentials {
	return memberCredentials{c.Security, c.API.Bootstrap.Token}
}

func (o memberCredentials) transport() credentials.TransportCredentials { return o.security.Peer()[0] }

// config completes the configuration of a client.
func (o memberCredentials) config(c client.Config) client.Config {
	c.TransportCredentials = o.transport()
	if o.security == nil && o.token != "" {
		c.CallCredentials = client.Token(func() (string, error) { return o.token, nil }, true)
	}
	return c
}

// context adds the token to requests to other members when TLS is off.
func (o memberCredentials) context(ctx context.Context) context.Context {
	if o.security != nil || o.token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+o.token)
}

// Reachable reports whether other machines may reach a listen address, which then needs credentials.
func Reachable(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host != "localhost" && !net.ParseIP(host).IsLoopback()
}

// reloadInterval is how often a server checks whether its certificate files have changed.
const reloadInterval = 10 * time.Second

// watchCertificates reloads changed certificates until stop is called.
func (c Config) watchCertificates(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var watcher sync.WaitGroup
	if c.Security != nil {
		watcher.Go(func() { c.Security.Files.Watch(ctx, reloadInterval, c.Reload, c.Logger) })
	}
	return func() {
		cancel()
		watcher.Wait()
	}
}
