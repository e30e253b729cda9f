package catalog

import (
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file has a file and a tombstone that tests put into catalogs.

// sampleFile is a valid file of the default tenant that covers a day.
func sampleFile(id string, day int64) File {
	return File{
		ID: id, Tenant: series.DefaultTenant, Kind: manifest.Samples, Day: day, Days: 1, Partition: "__name__~8=1", Name: "objects/" + id,
		Size: 1000, Tail: 100, Rows: 10, Series: 2, MinT: day * series.DayMillis, MaxT: (day+1)*series.DayMillis - 1,
		MinName: "a", MaxName: "z", Writer: "node", Created: 1,
	}
}

// sampleTombstone is a valid one of tenant t.
func sampleTombstone(id string) Tombstone {
	return Tombstone{
		ID: id, Tenant: "t", Cause: manifest.Deleted, MinT: 10, MaxT: 20, Created: 1, Hidden: 100,
		Matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "job", "x|y.*")},
		Except:   [][]*labels.Matcher{{labels.MustNewMatcher(labels.MatchEqual, "keep", "yes")}},
	}
}
