package doctor

import "strings"

// compareZoneData warns if the members have different time zone data. The leader's data determines
// the ticks, so a schedule's time could change with the leader. A member that reports no version
// runs an older release, which compareMembers reports.
func (d *Doctor) compareZoneData() {
	var versions, members []string
	for _, m := range d.members {
		if version := m.status.GetTimeZoneData(); version != "" {
			versions = append(versions, version)
			members = append(members, m.status.GetNodeId()+" has "+version)
		}
	}

	if len(distinct(versions)) > 1 {
		fix := "give all hosts the same tzdata package and the same ZONEINFO, and restart the members one at a time"
		d.add(Warning, "group", "time zones", fix,
			"the members have different time zone data, so a schedule's time can change with the leader: %s",
			strings.Join(members, ", "))
	}
}
