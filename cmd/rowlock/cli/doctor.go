package cli

import (
	"github.com/rowlock/rowlock/client"
	"github.com/rowlock/rowlock/internal/doctor"
)

// Doctor returns a doctor.Doctor for the servers and credentials that the flags specify.
func (p *Program) Doctor(f *ClientFlags) (*doctor.Doctor, error) {
	var config client.Config
	f.inheritAddrs()
	if err := checkAPIAddrs(f.addrs); err != nil {
		return nil, err
	}
	if err := f.credentials(&config); err != nil {
		return nil, err
	}
	files, err := f.tls.open()
	if err != nil {
		return nil, err
	}
	d := &doctor.Doctor{Credentials: config.CallCredentials, Own: p.Version, Now: p.Now}
	if f.callTimeoutFlag.Changed { // The flag's default would make the diagnosis of an unreachable cluster slow.
		d.Timeout = f.callTimeout
	}
	if files != nil {
		d.TLS = files.Client(nil)
	}
	for _, addr := range f.addrs {
		d.Addrs = append(d.Addrs, withPort(addr))
	}
	for _, secret := range []string{f.tokenFile, f.tls.key, f.payloadKeys.file} {
		if secret != "" {
			d.Files = append(d.Files, secret)
		}
	}
	for _, cert := range []string{f.tls.ca, f.tls.cert} {
		if cert != "" {
			d.Certificates = append(d.Certificates, cert)
		}
	}
	return d, nil
}
