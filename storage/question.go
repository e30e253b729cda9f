package storage

import (
	"encoding/json"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// This file lets nodes see what others have in memory and log, and not in files yet.
//
// A node that has samples of its own answers questions (answer.go); one that needs them asks
// (asker.go) and gets the matching series as a head.Generation, which it reads as it reads
// its own memory. How questions travel is not known here.

// kind is what is asked for.
type kind string

const (
	askSeries    kind = "series"
	askExemplars kind = "exemplars"
	askLabels    kind = "labels" // Names, or values of the one in Label.
	askTables    kind = "tables"
	askTeams     kind = "teams"     // Active series by their value of Label. Releases up to 0.6.0 reject it.
	askWritten   kind = "written"   // See writes.
	askFlush     kind = "flush"     // Nothing is answered: matching samples are brought to files.
	askFlushAll  kind = "flush all" // Likewise: everything, of all tenants.
)

// question is what one node sends to another. It travels as JSON.
type question struct {
	Kind      kind          `json:"kind"`
	Tenant    series.Tenant `json:"tenant"`
	Matchers  [][]matcher   `json:"matchers,omitempty"` // More than one set for exemplars and teams only.
	MinT      int64         `json:"min_time"`
	MaxT      int64         `json:"max_time"`
	Newest    bool          `json:"newest,omitempty"`
	NoSamples bool          `json:"no_samples,omitempty"`
	Label     string        `json:"label,omitempty"`
	Since     []clock       `json:"since,omitempty"`  // One of each node that may be asked.
	Groups    uint64        `json:"groups,omitempty"` // Of metrics.
	Delete    string        `json:"delete,omitempty"` // The ID of the delete that wants the flush.
}

// clock is a time of head.Written. It means something to one process only.
type clock struct {
	Process uint64 `json:"process"`
	Time    uint64 `json:"time"`
}

// writes is the answer to a question when there was a write: without question.Since the time
// now, else what was written to since then.
type writes struct {
	Now     *clock             `json:"now,omitempty"`
	Changed []series.TimeRange `json:"changed,omitempty"`
}

// matcher has bytes, because text in JSON cannot be any bytes.
type matcher struct {
	Type  promlabels.MatchType `json:"type"`
	Name  []byte               `json:"name"`
	Value []byte               `json:"value"`
}

func ask(k kind, t series.Tenant, q series.Query) question {
	return question{Kind: k, Tenant: t, MinT: q.MinT, MaxT: q.MaxT, Newest: q.Newest, NoSamples: q.NoSamples, Matchers: [][]matcher{written(q.Matchers)}}
}

func written(list []*promlabels.Matcher) []matcher {
	out := make([]matcher, len(list))
	for i, m := range list {
		out[i] = matcher{m.Type, []byte(m.Name), []byte(m.Value)}
	}
	return out
}

func (q *question) encode() []byte {
	text, err := json.Marshal(q)
	if err != nil {
		panic(err) // It has nothing that could fail.
	}
	return text
}

// parse returns a question and its matchers.
func parse(text []byte) (q question, sets [][]*promlabels.Matcher, err error) {
	if err := json.Unmarshal(text, &q); err != nil {
		return q, nil, series.Errorf(series.ErrInvalid, "decode peer request: %w", err)
	}
	if _, err := series.ParseTenant(string(q.Tenant)); err != nil {
		return q, nil, err
	}
	sets = make([][]*promlabels.Matcher, max(len(q.Matchers), 1))
	for i, list := range q.Matchers {
		for _, m := range list {
			read, err := promlabels.NewMatcher(m.Type, string(m.Name), string(m.Value))
			if err != nil {
				return q, nil, series.Errorf(series.ErrInvalid, "decode matcher in peer request: %w", err)
			}
			sets[i] = append(sets[i], read)
		}
	}
	return q, sets, nil
}

// query is what the question asks of a series.Source.
func (q *question) query(matchers []*promlabels.Matcher) series.Query {
	return series.Query{Matchers: matchers, MinT: q.MinT, MaxT: q.MaxT, Newest: q.Newest, NoSamples: q.NoSamples, Unsorted: true}
}
