package queries

import "time"

// Progress is a running query as JSON.
type Progress struct {
	Tenant string `json:"tenant,omitempty"` // Set if it differs from the tenant of the request.

	ID    int64   `json:"id"`
	Kind  Kind    `json:"kind"`
	Query string  `json:"query"`
	Start float64 `json:"start,omitempty"` // Of range queries, as are End and Step, in seconds.
	End   float64 `json:"end,omitempty"`
	Step  float64 `json:"step,omitempty"`
	Source
	Began   float64 `json:"started"` // In seconds since 1970.
	Seconds float64 `json:"seconds"`
	Samples int64   `json:"samples"` // Read so far, by PromQL.
	Rows    int64   `json:"rows"`    // Returned so far, by SQL.
	Memory  int64   `json:"memory_bytes"`
	Percent *int64  `json:"percent,omitempty"` // Done, by SQL's estimate.
}

func (r *Running) progress(v Viewer, now time.Time) Progress {
	return Progress{
		Tenant: v.label(r.Tenants), ID: r.ID, Kind: r.Kind, Query: r.Text,
		Start: seconds(r.From), End: seconds(r.To), Step: seconds(r.Step),
		Source: r.Source,
		Began:  seconds(r.Began.UnixMilli()), Seconds: now.Sub(r.Began).Seconds(),
		Samples: r.Samples(), Rows: r.Rows(), Memory: r.memory.InUse(), Percent: r.Percent(),
	}
}

// Progress describes the viewer's running queries, oldest first.
func (t *Tracker) Progress(v Viewer) (list []Progress) {
	running := t.Active(v)
	now := time.Now()
	for _, r := range running {
		list = append(list, r.progress(v, now))
	}
	return list
}
