package featurelevel

import "github.com/rowlock/rowlock/rpc/rowlockv1"

// configurationOption names an option of a request that requires protocol.LevelETags, or returns "".
// An older server would execute a dry run, and make a conditional write unconditional.
func configurationOption(request any) string {
	switch r := request.(type) {
	case *rowlockv1.SetQueueRequest, *rowlockv1.SetQuotaRequest, *rowlockv1.PutAlertRequest:
		if r.(interface{ GetDryRun() bool }).GetDryRun() {
			return "a dry run"
		}
	case *rowlockv1.PutScheduleRequest:
		if option := configurationOption(r.GetSchedule()); option != "" {
			return option
		}
	case *rowlockv1.ListSchedulesRequest:
		if r.Owner != nil || r.GetDefinitions() {
			return "listing schedules by owner or as definitions"
		}
	}

	if r, ok := request.(interface{ GetEtag() string }); ok && r.GetEtag() != "" {
		return "a conditional write"
	}
	if r, ok := request.(interface{ GetDeclared() *rowlockv1.Declaration }); ok && r.GetDeclared() != nil {
		return "a declaration"
	}
	return ""
}
