package cronfile

import (
	"fmt"
	"testing"
)

func TestCronJobPolicies(t *testing.T) {
	for spec, want := range map[string]string{
		`schedule: "*/5 * * * *"`:                             "{fire_once 1} allow",
		`schedule: "*/5 * * * *", concurrencyPolicy: Forbid`:  "{fire_once 1} queue_one",
		`schedule: "*/5 * * * *", concurrencyPolicy: Replace`: "{fire_once 1} terminate",

		`schedule: "*/5 * * * *", concurrencyPolicy: Forbid, startingDeadlineSeconds: 300`: "{fire_once 1} queue_one",
		`schedule: "*/5 * * * *", concurrencyPolicy: Forbid, startingDeadlineSeconds: 299`: "{skip 299} skip",
		`schedule: "*/5 * * * *", concurrencyPolicy: Forbid, startingDeadlineSeconds: 0`:   "{skip 1} skip",
		`schedule: "@every 30s", concurrencyPolicy: Forbid, startingDeadlineSeconds: 30`:   "{fire_once 1} queue_one",

		`schedule: "0 3 * * 1-5", startingDeadlineSeconds: 86400`:                     "{skip 86400} allow",
		`schedule: "0 3 * * 1-5", startingDeadlineSeconds: 259200`:                    "{fire_once 1} allow",
		`schedule: "CRON_TZ=Europe/Berlin 0 3 * * *", startingDeadlineSeconds: 86400`: "{fire_once 1} allow",
		`schedule: "@yearly", startingDeadlineSeconds: 9223372036854775807`:           "{fire_once 1} allow",
	} {
		schedules, _ := convert(t, "kind: CronJob\nmetadata: {name: a}\nspec: {"+spec+"}")
		if got := fmt.Sprint(schedules[0].Misfire, " ", schedules[0].Overlap); got != want {
			t.Errorf("%s: got %s, want %s", spec, got, want)
		}
	}
}
