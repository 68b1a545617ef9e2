package httpapi

import (
	"encoding/json"
	"strings"
	"testing"

	pb "github.com/rowlock/rowlock/rpc/rowlockv1"
)

// TestResponsesEmbedJSONVerbatim checks that JSON payloads and results are returned byte for byte, unless some parsers could not read them.
func TestResponsesEmbedJSONVerbatim(t *testing.T) {
	deep := strings.Repeat("[", 101) + strings.Repeat("]", 101)
	for data, want := range map[string]bool{
		`{"b": 9007199254740993, "a": [1.50, "<\u00e9> \" ü"]}`: true, `null`: true, ` "x" `: true, strings.Repeat("[", 100) + strings.Repeat("]", 100): true,
		"": false, "hello": false, "{\"a\"": false, "\"\xff\"": false, deep: false, strings.Repeat("1", 1001): false,
	} {
		m, ok := newMarshaler().(*marshaler)
		if !ok {
			t.Fatal("another marshaler")
		}
		text, err := m.Marshal(&pb.LeaseResponse{Tasks: []*pb.LeasedTask{{Payload: []byte("1")}, {
			Payload: []byte(data), Related: &pb.Related{Parents: []*pb.ParentOutcome{{Result: []byte(data)}}},
		}}})
		if err != nil {
			t.Fatal(err)
		}
		var got struct {
			Tasks []struct {
				PayloadJSON json.RawMessage `json:"payload_json"`
				Related     struct {
					Parents []struct {
						ResultJSON json.RawMessage `json:"result_json"`
					} `json:"parents"`
				} `json:"related"`
			} `json:"tasks"`
		}
		if err := json.Unmarshal(text, &got); err != nil {
			t.Fatalf("%v in %.300s", err, text)
		}
		if !want {
			data = ""
		}
		second := got.Tasks[1]
		if data = strings.TrimSpace(data); string(second.PayloadJSON) != data || string(second.Related.Parents[0].ResultJSON) != data || string(got.Tasks[0].PayloadJSON) != "1" {
			t.Errorf("want %.60q in %.300s", data, text)
		}
		if strings.Contains(string(text), m.mark) {
			t.Errorf("a placeholder remains in %s", text)
		}
	}
}
