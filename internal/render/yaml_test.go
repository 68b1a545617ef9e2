package render

import (
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// TestYAMLRoundTrip checks that YAML output holds the same strings as the JSON from which it is converted.
func TestYAMLRoundTrip(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{
		"a", "1", "true", "null", "~", " ", ": ", "#", "-", "'", "é", "\x7f", "\u0080", "\u0085", "\ufffe", `\n`, `\t`, `\"`, `\/`,
		`\u0000`, `\ud83d\ude00`, `\ud800`, strings.Repeat("k", 1100),
	}
	word := func() string {
		text := ""
		for range random.IntN(4) {
			text += parts[random.IntN(len(parts))]
		}
		return `"` + text + `"`
	}
	for range 2000 {
		text := []byte("{" + word() + ":[" + word() + `,{},[],null,true,1.5,{"k":` + word() + "}]}")
		var got, want map[string]any
		if err := json.Unmarshal(text, &want); err != nil {
			t.Fatal(err)
		}
		out, err := toYAML(text)
		if err == nil {
			err = yaml.Unmarshal(out, &got)
		}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %q and error %v, want the value of %q", out, err, text)
		}
	}
}
