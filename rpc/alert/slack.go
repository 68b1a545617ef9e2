package alert

import (
	"cmp"
	"fmt"
	"strings"
)

// maxNamed is how many of the causes that a Slack channel already knows are named in another message.
const maxNamed = 10

// slackEscaper keeps text from becoming a mention or a disguised link, in Slack's markup and in
// Mattermost's.
var slackEscaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "@", "@\u200b", "](", "]\u200b(")

// slack returns the text for a chat. People read every message there, so it describes only the
// causes that have changed, and names the others.
func (m *message) slack() string {
	if m.Status != statusFiring {
		return slackEscaper.Replace(m.Text)
	}
	lines := m.newsLines()
	if known := m.knownCauses(); len(known) > 0 {
		var names []string
		for i := range known[:min(len(known), maxNamed)] {
			names = append(names, known[i].shortName())
		}
		if len(known) > maxNamed {
			names = append(names, fmt.Sprintf("and %d more", len(known)-maxNamed))
		}
		details := cmp.Or(m.dashboard, "rowlock alert list")
		lines = append(lines, m.title()+" still fires for: "+strings.Join(names, ", "), "Details: "+details)
	}
	return slackEscaper.Replace(strings.Join(lines, "\n"))
}
