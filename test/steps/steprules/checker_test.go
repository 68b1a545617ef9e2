package steprules

import (
	"encoding/json"
	"strings"
	"testing"
)

const checkedProgram = `[
	{"op": "step", "name": "hold"},
	{"op": "try", "do": [{"op": "step", "name": "pay", "final": true}], "catch": ["declined"],
		"handle": [{"op": "step", "name": "refund"}]},
	{"op": "parallel", "branches": [[{"op": "step", "name": "left"}], [{"op": "step", "name": "right"}]]},
	{"op": "loop", "name": "turn", "times": 2,
		"do": [{"op": "receive", "name": "turn/in", "mailbox": "chat"}, {"op": "step", "name": "turn/out"}]},
	{"op": "message", "name": "stop"}, {"op": "race", "name": "race", "of": ["stop"]}
]`

func TestInvariants(t *testing.T) {
	var program []op
	if err := json.Unmarshal([]byte(checkedProgram), &program); err != nil {
		t.Fatal(err)
	}
	const sent = "operator accepted chat m1; operator accepted chat m2; "
	for _, tc := range []struct{ ledger, want string }{
		{"a call hold k; a ok hold 1; b call hold k", repeated},
		{"a call hold k; a ok hold 1; operator killed; b call hold k", ""},
		{"a call hold k; a ok hold 1; a got hold 1; operator killed; b call hold k", repeated},
		{"a call hold k; a got hold 1; operator retry; b call hold k", repeated},
		{"a call hold k; a got hold 1; operator only_step hold; b call hold k", ""},
		{"a call hold k; a got hold 1; a call pay p; a got pay 1; operator only_step hold; b call pay p", repeated},
		{"a call hold k; a got hold 1; a call pay p; a got pay 1; operator from_step hold; b call pay p", ""},
		{"a call hold k; a got hold 1; a call pay p; a got pay 1; operator from_step pay; b call hold k", repeated},
		{"a call pay p; a fail pay declined; a call refund r; b call pay p", outOfOrder},
		{"a call pay p; a fail pay declined; a call refund r; a fail refund busy; b call pay p", outOfOrder},
		{"a call pay p; a fail pay declined; a call left l; b call pay p", outOfOrder},
		{"a call left l; a fail left busy; a call right r; b call left l", ""},
		{"a call turn/out#1 k1; b call turn/out#0 k0", outOfOrder},
		{"a got hold 1; b got hold 2", replayDiffer},
		{"a call pay p; a fail pay declined; a threw pay declined; b threw pay lost", replayDiffer},
		{"a call left l; a fail left busy; a threw left busy; operator ended dead_letter", notFinal},
		{"a call pay p; a fail pay declined; a threw pay declined; operator ended dead_letter", notRetried},
		{"a call left l; a fail left fatal; a threw left fatal; operator ended dead_letter", ""},
		{"a call hold k1; b call hold k2", keyChanged},
		{"a call turn/out#0 k; a call turn/out#1 k", keyShared},
		{sent + "a got turn/in#0 m1; b got turn/in#0 m1; b got turn/in#1 m2", ""},
		{sent + "a got turn/in#0 m2", mailboxOrder},
		{sent + "a got turn/in#0 m1; a got turn/in#1 m1", mailboxOrder},
		{"a got race stop; a threw stop other", falseWinner},
		{"a threw hold cancelled; operator ended completed", notCancelled},
	} {
		got := violations(program, strings.ReplaceAll("a begin main; "+tc.ledger, "; ", "\n"))
		if (len(got) == 0) != (tc.want == "") || len(got) > 1 || len(got) == 1 && !strings.HasPrefix(got[0], tc.want) {
			t.Errorf("%s: got the violations %q, want %q", tc.ledger, got, tc.want)
		}
	}
}
