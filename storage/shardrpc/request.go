package shardrpc

import (
	"encoding/json"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// protocolVersion is the only version that this package supports.
const protocolVersion = 2

type kind string

const (
	kindSeries      kind = "series"
	kindExemplars   kind = "exemplars"
	kindLabels      kind = "labels" // The values of Label, or the label names if it is empty.
	kindTables      kind = "tables"
	kindTeams       kind = "teams"       // Active series by their value of Label.
	kindCardinality kind = "cardinality" // Active series by their values of Labels. See cardinalityPart.
	kindWritten     kind = "written"     // See writtenResponse.
	kindFlush       kind = "flush"       // Flushes the matching samples. The response is empty.
	kindFlushAll    kind = "flush all"   // Flushes the samples of all tenants.
)

type request struct {
	Kind      kind          `json:"kind"`
	Tenant    series.Tenant `json:"tenant"`
	Matchers  [][]matcher   `json:"matchers,omitempty"` // Only exemplars, teams and flushes have several selectors.
	MinT      int64         `json:"min_time"`
	MaxT      int64         `json:"max_time"`
	Newest    bool          `json:"newest,omitempty"`
	NoSamples bool          `json:"no_samples,omitempty"`
	Exact     bool          `json:"exact,omitempty"` // Release 0.11.0 ignores it, and may then list more series.
	Label     string        `json:"label,omitempty"`
	Delete    string        `json:"delete,omitempty"`  // The ID of the delete that needs the flush.
	Deletes   []string      `json:"deletes,omitempty"` // If there are several; see FlushForDelete.

	Checked Stamp `json:"checked,omitzero"`  // From an earlier response to the same query.
	Catalog int64 `json:"catalog,omitempty"` // The version of the client's snapshot.

	Priority budget.Priority `json:"priority,omitzero"` // Of the client's query.

	Limit        int      `json:"limit,omitempty"`
	NoValues     bool     `json:"no_values,omitempty"` // Only timestamps and staleness markers are needed.
	Metric       string   `json:"metric,omitempty"`    // The only table that is needed.
	Labels       [][]byte `json:"labels,omitempty"`    // The only label names that are needed.
	Windows      []Window `json:"windows,omitempty"`
	WindowsSince clock    `json:"windows_since,omitzero"`
}

// matcher uses bytes, because a JSON string cannot hold invalid UTF-8.
type matcher struct {
	Type  labels.MatchType `json:"type"`
	Name  []byte           `json:"name"`
	Value []byte           `json:"value"`
}

func newRequest(k kind, t series.Tenant, q series.Query) request {
	return request{Kind: k, Tenant: t, MinT: q.MinT, MaxT: q.MaxT, Newest: q.Newest, NoSamples: q.NoSamples, Exact: q.Exact, Matchers: encodeSelectors(q.Matchers)}
}

func encodeSelectors(selectors ...[]*labels.Matcher) [][]matcher {
	encoded := make([][]matcher, len(selectors))
	for i, selector := range selectors {
		encoded[i] = make([]matcher, len(selector))
		for k, m := range selector {
			encoded[i][k] = matcher{m.Type, []byte(m.Name), []byte(m.Value)}
		}
	}
	return encoded
}

func (r *request) encode() []byte {
	body, err := json.Marshal(r)
	if err != nil {
		panic(err) // No field has a type that can fail.
	}
	return body
}

func parseRequest(body []byte) (r request, err error) {
	if err := json.Unmarshal(body, &r); err != nil {
		return r, series.Errorf(series.ErrInvalid, "decode peer request: %w", err)
	}
	_, err = series.ParseTenant(string(r.Tenant))
	return r, err
}

// compile returns the request's selectors, of which there is at least one.
func (r *request) compile() ([][]*labels.Matcher, error) {
	selectors := make([][]*labels.Matcher, max(len(r.Matchers), 1))
	for i, list := range r.Matchers {
		for _, m := range list {
			if m.Type < labels.MatchEqual || m.Type > labels.MatchNotRegexp {
				return nil, series.Errorf(series.ErrInvalid, "unknown matcher type %d in peer request", int(m.Type))
			}
			parsed, err := labels.NewMatcher(m.Type, string(m.Name), string(m.Value))
			if err != nil {
				return nil, series.Errorf(series.ErrInvalid, "decode matcher in peer request: %w", err)
			}
			selectors[i] = append(selectors[i], parsed)
		}
	}
	return selectors, nil
}

func (r *request) query(matchers []*labels.Matcher) series.Query {
	return series.Query{
		Matchers: matchers, MinT: r.MinT, MaxT: r.MaxT, Newest: r.Newest, NoSamples: r.NoSamples, Exact: r.Exact,
		Limit: r.Limit, Unsorted: r.Limit == 0,
	}
}
