package input

import (
	"strings"
	"time"
)

// zoneWords maps the words in time zone names that are not simply capitalized to their correct
// spelling.
var zoneWords = map[string]string{
	"of": "of", "es": "es", "au": "au",
	"comodrivadavia": "ComodRivadavia", "dumontdurville": "DumontDUrville", "mcmurdo": "McMurdo", "denoronha": "DeNoronha",
	"easterisland": "EasterIsland", "bajanorte": "BajaNorte", "bajasur": "BajaSur",
}

// zoneCapitals lists the words that are written in upper case. Words that contain a digit are also
// upper case.
var zoneCapitals = strings.Fields("act cet chat eet est gb gmt hst in lhi met mst nsw nz prc roc rok su uct us utc wet")

// Zone returns a time zone name with the IANA database's spelling, such as Europe/Berlin for
// europe/berlin, because other systems require the exact spelling. It returns an unknown name
// unchanged.
func Zone(name string) string {
	small := strings.ToLower(strings.ReplaceAll(Trim(name), " ", "_"))
	var spelt strings.Builder
	for small != "" {
		end := strings.IndexAny(small, "/_-+")
		if end < 0 {
			end = len(small)
		}
		spelt.WriteString(zoneWord(small[:end]))
		if end < len(small) {
			spelt.WriteByte(small[end])
			end++
		}
		small = small[end:]
	}
	if _, err := time.LoadLocation(spelt.String()); err != nil || spelt.Len() == 0 {
		return name
	}
	return spelt.String()
}

func zoneWord(small string) string {
	if word := zoneWords[small]; word != "" || small == "" {
		return word
	}
	if strings.ContainsAny(small, "0123456789") {
		return strings.ToUpper(small)
	}
	for _, capital := range zoneCapitals {
		if small == capital {
			return strings.ToUpper(small)
		}
	}
	return strings.ToUpper(small[:1]) + small[1:]
}
