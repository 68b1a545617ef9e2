// Package manual defines the documentation links used in help texts and findings. They are URLs
// because the binary can be installed without the docs directory.
package manual

// Root is the URL of the docs directory at the tag of this version. 'make version' keeps it current.
const Root = "https://github.com/rowlock/rowlock/blob/v0.13.0/docs/"

// The pages that the command line refers to.
const (
	Index         = Root + "README.md"
	Filters       = Root + "guides/filters.md"
	Servers       = Root + "guides/servers.md"
	TLS           = Root + "guides/tls.md#turn-it-on-in-a-running-cluster"
	Tokens        = Root + "guides/tokens.md#turn-it-on"
	Backups       = Root + "runbook/backup.md"
	DamagedMember = Root + "runbook/damaged-member.md"
	FullMargin    = Root + "runbook/memory-full.md#follow-ups-and-children"
	Disaster      = Root + "runbook/disaster.md"
)
