package kubelet

import (
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/client-go/tools/cache"
)

const (
	domain = "cluster.local"
	// serviceDelay is how long Services take to notice that a pod is no longer ready.
	serviceDelay = time.Second
)

// serveServices listens on the cluster IP of every Service that selects pods.
func (c *cluster) serveServices() {
	stop := map[string]context.CancelFunc{}
	c.services = c.watch("services", &corev1.Service{}, cache.ResourceEventHandlerFuncs{
		AddFunc: func(object any) {
			s := object.(*corev1.Service)
			if s.Spec.Selector == nil || s.Spec.ClusterIP == corev1.ClusterIPNone {
				return
			}
			if cancel := stop[s.Spec.ClusterIP]; cancel != nil { // a deleted Service had this address
				cancel()
			}
			ctx, cancel := context.WithCancel(c.ctx)
			stop[s.Spec.ClusterIP] = cancel
			for _, port := range s.Spec.Ports {
				c.running.Go(func() { (&balancer{cluster: c, service: s, port: port}).listen(ctx) })
			}
		},
	})
}

// balancer sends each connection to the next pod that it considers ready.
type balancer struct {
	cluster *cluster
	service *corev1.Service
	port    corev1.ServicePort
	turn    atomic.Int64
}

func (b *balancer) listen(ctx context.Context) {
	address := b.service.Spec.ClusterIP
	b.cluster.retry(ctx, func() error {
		if err := ip("addr replace " + address + "/16 dev " + b.cluster.network.bridge()); err != nil {
			return err
		}
		listener, err := net.Listen("tcp", net.JoinHostPort(address, strconv.Itoa(int(b.port.Port))))
		if err != nil {
			return err
		}
		context.AfterFunc(ctx, func() { listener.Close() })
		b.serve(ctx, listener)
		return nil
	})
}

// serve accepts connections until the listener is closed, and waits for them to end.
func (b *balancer) serve(ctx context.Context, listener net.Listener) {
	var connections sync.WaitGroup
	defer connections.Wait()
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		connections.Go(func() { b.pass(ctx, client) })
	}
}

// next returns the addresses of the pods that may receive connections.
func (b *balancer) next() (addresses []string) {
	for _, p := range b.cluster.selected(b.service) {
		if p.offered() {
			addresses = append(addresses, p.address(b.port.TargetPort))
		}
	}
	return addresses
}

// selected returns the running pods of a Service.
func (c *cluster) selected(s *corev1.Service) (pods []*pod) {
	for _, p := range c.list() {
		if p.Namespace == s.Namespace && labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(p.Labels)) {
			pods = append(pods, p)
		}
	}
	return pods
}

// pass forwards one connection.
func (b *balancer) pass(ctx context.Context, client net.Conn) {
	defer client.Close()
	addresses := b.next()
	if len(addresses) == 0 {
		return
	}
	address := addresses[int(b.turn.Add(1))%len(addresses)]
	server, err := net.DialTimeout("tcp", address, 5*time.Second)
	if err != nil {
		return
	}
	defer server.Close()
	defer context.AfterFunc(ctx, func() { // a disconnected pod never closes its side
		client.Close()
		server.Close()
	})()
	var both sync.WaitGroup
	for _, way := range [][2]*net.TCPConn{{client.(*net.TCPConn), server.(*net.TCPConn)}, {server.(*net.TCPConn), client.(*net.TCPConn)}} {
		both.Go(func() {
			if _, err := io.Copy(way[0], way[1]); err != nil { // propagate a broken connection as a reset
				_ = way[0].SetLinger(0)
				way[0].Close()
				return
			}
			_ = way[0].CloseWrite()
		})
	}
	both.Wait()
}

// serveNames serves DNS for the Services and for the pods of the headless Service.
func (c *cluster) serveNames() {
	c.t.Helper()
	socket, err := net.ListenPacket("udp", c.network.node()+":53")
	if err != nil {
		c.t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		buffer := make([]byte, 4096)
		for {
			n, from, err := socket.ReadFrom(buffer)
			if err != nil {
				return
			}
			if answer, err := c.answer(buffer[:n]); err == nil {
				_, _ = socket.WriteTo(answer, from)
			}
		}
	}()
	c.t.Cleanup(func() {
		socket.Close()
		<-done
	})
}

// resolve returns the addresses of a name, and whether the name exists.
func (c *cluster) resolve(name string) (addresses []string, known bool) {
	for _, object := range c.services.List() {
		s := object.(*corev1.Service)
		rest, ok := strings.CutSuffix(name, s.Name+"."+s.Namespace+".svc."+domain+".")
		if !ok || rest != "" && !strings.HasSuffix(rest, ".") {
			continue
		}
		if s.Spec.ClusterIP != corev1.ClusterIPNone {
			return []string{s.Spec.ClusterIP}, rest == ""
		}
		for _, p := range c.selected(s) {
			if (s.Spec.PublishNotReadyAddresses || p.offered()) && (rest == "" || rest == p.Spec.Hostname+".") {
				addresses = append(addresses, p.sandbox.address)
			}
		}
		return addresses, len(addresses) > 0
	}
	return nil, false
}

func (c *cluster) answer(question []byte) ([]byte, error) {
	var m dnsmessage.Message
	if err := m.Unpack(question); err != nil || len(m.Questions) != 1 {
		return nil, fmt.Errorf("a question: %w", err)
	}
	q := m.Questions[0]
	addresses, known := c.resolve(strings.ToLower(q.Name.String()))
	m = dnsmessage.Message{Header: dnsmessage.Header{ID: m.ID, Response: true, Authoritative: true, RecursionDesired: m.RecursionDesired}, Questions: m.Questions}
	if !known {
		m.RCode = dnsmessage.RCodeNameError
	}
	if q.Type == dnsmessage.TypeA {
		for _, address := range addresses {
			m.Answers = append(m.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 5}, Body: &dnsmessage.AResource{A: [4]byte(net.ParseIP(address).To4())},
			})
		}
	}
	return m.Pack()
}

// dial connects to a Service's name as a pod does.
func (c *cluster) dial(ctx context.Context, _, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	addresses, known := c.resolve(host + "." + domain + ".")
	if !known {
		return nil, fmt.Errorf("no such host: %s", host)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(addresses[0], port))
}
