package outbound

import (
	"context"
	"errors"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"syscall"
	"time"
)

// lookupTimeout limits the local lookup of a proxied host. Hosts behind a proxy often have no route
// to a DNS server.
const lookupTimeout = 2 * time.Second

// numericHost matches the legacy IPv4 notations, such as 2130706433 and 0x7f.1, which many proxies
// accept and Go does not.
var numericHost = regexp.MustCompile(`(?i)(^|\.)(\d+|0x[0-9a-f]*)\.?$`)

// directKey marks the context of a request that is not proxied, so the address that is dialed is
// the destination.
type directKey struct{}

func (t *Transport) markDirect(r *http.Request) *http.Request {
	if proxy, _ := t.proxy(r.URL); proxy != nil { // chooseProxy reports the error
		return r
	}
	return r.WithContext(context.WithValue(r.Context(), directKey{}, true))
}

// checkDial applies CheckAddress to a direct connection after name resolution, so a changing DNS
// record cannot evade it.
func (t *Transport) checkDial(ctx context.Context, _, address string, _ syscall.RawConn) error {
	if t.config.CheckAddress == nil || ctx.Value(directKey{}) == nil {
		return nil
	}
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	return t.config.CheckAddress(to.Addr())
}

// chooseProxy returns the proxy for a request, if any. It applies CheckAddress as far as this host
// can resolve the destination; the proxy decides about names that only it knows.
func (t *Transport) chooseProxy(r *http.Request) (*url.URL, error) {
	proxy, err := t.proxy(r.URL)
	if proxy == nil || t.config.CheckAddress == nil {
		return proxy, err
	}
	host := r.URL.Hostname()
	if address, err := netip.ParseAddr(host); err == nil {
		return proxy, t.config.CheckAddress(address)
	}
	if numericHost.MatchString(host) {
		return nil, errors.New("the host is not a valid IP address")
	}
	ctx, cancel := context.WithTimeout(r.Context(), lookupTimeout)
	defer cancel()
	addresses, _ := t.lookup(ctx, "ip", host)
	for _, address := range addresses {
		if err := t.config.CheckAddress(address); err != nil {
			return nil, err
		}
	}
	return proxy, nil
}
