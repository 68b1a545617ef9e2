package client_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/rowlock/rowlock/client"
)

// TestReceiptJSON checks that a receipt is written with the API's field names, and that the Go names of a stored step result can be read.
func TestReceiptJSON(t *testing.T) {
	taken := &client.Error{Code: codes.AlreadyExists, Reason: "unique_taken", Message: "taken", ExistingID: "0000000000001"}
	text, err := json.Marshal([]client.Receipt{{ID: "0000000000002", Existing: true}, {Err: taken}, {Err: errors.New("odd")}})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`{"id":"0000000000002","existing":true}`, `"error":"taken"`, `"error":"odd"`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %s", text, want)
		}
	}
	for _, from := range []string{string(text), `[{"ID":"0000000000002","Existing":true,"Err":null},{"ID":"","Existing":false,"Err":{"Code":6,"Reason":"unique_taken","Message":"taken"}},{"error":"odd"}]`} {
		var got []client.Receipt
		if err := json.Unmarshal([]byte(from), &got); err != nil {
			t.Fatal(err)
		}
		if got[0] != (client.Receipt{ID: "0000000000002", Existing: true}) || !errors.Is(got[1].Err, client.ErrConflict) || got[2].Err.Error() != "odd" {
			t.Errorf("%s became %+v", from, got)
		}
	}
}
