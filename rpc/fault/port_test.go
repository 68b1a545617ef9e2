package fault_test

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/rowlock/rowlock/rpc/fault"
	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestWrongPort calls servers that are not the API, and a proxy whose upstream server is down.
func TestWrongPort(t *testing.T) {
	secure := credentials.NewTLS(&tls.Config{InsecureSkipVerify: true}) // the certificate is irrelevant here
	for _, test := range []struct {
		name   string
		client credentials.TransportCredentials
		http2  bool
		answer int
		want   bool
	}{
		{"plain", insecure.NewCredentials(), false, http.StatusNotFound, true},
		{"TLS without HTTP/2", secure, false, http.StatusNotFound, true},
		{"TLS", secure, true, http.StatusNotFound, true},
		{"a proxy whose server is away", secure, true, http.StatusBadGateway, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				w.WriteHeader(test.answer)
			}))
			s.EnableHTTP2 = test.http2
			if test.client == secure {
				s.StartTLS()
			} else {
				s.Start()
			}
			defer s.Close()
			c, err := grpc.NewClient("passthrough:///"+s.Listener.Addr().String(), grpc.WithTransportCredentials(test.client))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			_, err = pb.NewClusterServiceClient(c).GetStatus(t.Context(), &pb.GetStatusRequest{})
			if got := fault.WrongPort(status.Convert(err).Message()); got != test.want {
				t.Errorf("%v: %v", err, got)
			}
		})
	}
}
