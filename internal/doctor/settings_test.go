package doctor

import (
	"strings"
	"testing"

	"github.com/rowlock/rowlock/rpc/rowlockv1"
)

func TestComparisonAsksForATokenOnlyAfterARefusal(t *testing.T) {
	status := &rowlockv1.GetStatusResponse{NodeId: "n1", Members: []*rowlockv1.Member{{Id: "n1"}, {Id: "n2"}}}
	for _, c := range []struct {
		name      string
		prepare   func(*Doctor)
		wantToken bool
	}{
		{"n2 is down", func(*Doctor) {}, false},
		{"n2 does not respond", func(d *Doctor) { d.settings["n2:7300"] = memberSettings{why: "it does not respond"} }, false},
		{"n2 requires an admin", func(d *Doctor) { d.settings["n2:7300"] = settingsDenied() }, true},
		{"n2 rejects the token", func(d *Doctor) { d.tokenRefusedAt = []string{"n2:7300"} }, true},
	} {
		d := newDoctor()
		d.members = []*member{{addr: "n1:7300", status: status}}
		d.settings = map[string]memberSettings{"n1:7300": {own: &rowlockv1.GetSecurityResponse{Member: "n1"}}}
		c.prepare(d)

		d.compareSettings()
		if f := d.only(t); f.Grade != Unknown || strings.Contains(f.Fix, "token") != c.wantToken {
			t.Errorf("%s: got %+v, want unknown settings; advice to use a token: %t", c.name, f, c.wantToken)
		}
	}
}

func TestDiscoveryAsksForATokenOnlyAfterARefusal(t *testing.T) {
	for _, refused := range [][]string{nil, {"n1:7300"}} {
		d := newDoctor()
		d.tokenRefusedAt = refused

		d.probeOtherMembers(t.Context())
		if f := d.only(t); strings.Contains(f.Fix, "token") != (refused != nil) {
			t.Errorf("refused at %v: got %+v", refused, f)
		}
	}
}

func TestLeaderWithoutBackupSettingsIsBad(t *testing.T) {
	for _, kind := range []string{"backups", "archive"} {
		for leader, want := range map[string]Grade{"n1": Warning, "n2": Bad} {
			d := newDoctor()
			d.members = []*member{{status: &rowlockv1.GetStatusResponse{NodeId: leader, LeaderId: leader}}}
			d.settings = map[string]memberSettings{
				"n1:7300": {own: &rowlockv1.GetSecurityResponse{Member: "n1", Copies: []*rowlockv1.StoredCopy{{Kind: kind}}}},
				"n2:7300": {own: &rowlockv1.GetSecurityResponse{Member: "n2"}},
			}

			d.compareSettings()
			if f := d.only(t); f.Grade != want {
				t.Errorf("%s only on n1, and %s leads: got %+v, want %s", kind, leader, f, want)
			}
		}
	}
}
