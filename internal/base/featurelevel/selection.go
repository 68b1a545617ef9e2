package featurelevel

import "github.com/rowlock/rowlock/rpc/rowlockv1"

// selectionOption names an option of a request that requires protocol.LevelSelections, or returns "".
// An older server would select more tasks than the request does.
func selectionOption(request any) string {
	if r, ok := request.(*rowlockv1.SearchTasksRequest); ok && len(r.GetIds()) > 0 {
		return "a search by IDs"
	}
	if r, ok := request.(interface{ GetSelection() *rowlockv1.Selection }); ok && len(r.GetSelection().GetExcludeIds()) > 0 {
		return "excluding tasks from a selection"
	}
	return ""
}
