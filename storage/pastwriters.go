package storage

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file reads from stored samples which processes have written a series. Memory does not know that for a backlog, nor
// for a series that this node may not have followed: after a restart, an idle period, a disconnection or a change of shards.
//
// Current points must outlast an outage of the catalog or the bucket, so memory alone decides about them if the read fails.
// A backlog has to be sent again, because memory knows nothing of its time.

const (
	// writerWindow is how far the read reaches around a point, in milliseconds. A process that keeps exporting has a sample
	// within it, either in the plain series or in its diverted one.
	writerWindow = series.DayMillis
	// writerReadTimeout leaves a write time to respond before its sender gives up.
	writerReadTimeout = 4 * time.Second
	// writerCatchUpTimeout is short, because every checked write waits for it while the replica cannot catch up.
	writerCatchUpTimeout = 500 * time.Millisecond
)

// pastWriters is what was read for one batch, with the points of the batch that have been placed since.
type pastWriters struct {
	epoch  uint64 // See head.WriterRecorder.Confirm.
	series map[series.Identity]*writerHistory
	// isSkipped: no file is recent enough for the processes of this batch. One may matter to an older process, so nothing is confirmed.
	isSkipped bool
	err       error // Of the read. series is then incomplete.
}

// errUnplaced fails the points that need a read which has failed. The rest of their batch can be stored.
var errUnplaced = series.Errorf(series.ErrOverload, "late points of an OTLP sender without an ID cannot be compared with the stored samples")

// of returns nil if the series has no history yet.
func (p *pastWriters) of(s *head.Series) *writerHistory { return p.series[s.Identity()] }

// ensure returns the history of a series. If no samples were read, it begins with the stretch that the series remembers.
func (p *pastWriters) ensure(s *head.Series) *writerHistory {
	h := p.of(s)
	if h == nil {
		if p.series == nil {
			p.series = map[series.Identity]*writerHistory{}
		}
		h = &writerHistory{}
		p.series[s.Identity()] = h
	}
	if len(h.plain) == 0 {
		start, from, to := s.LastStretch()
		h.plain = append(h.plain, writerRun{start, from, to})
	}
	return h
}

// writerHistory has the samples of a plain series and of its diverted ones. A nil one is empty.
type writerHistory struct{ plain, diverted []writerRun }

// writerRun is consecutive samples with one start timestamp.
type writerRun struct{ start, first, last int64 }

func (h *writerHistory) addSample(start, t int64) {
	if h == nil || !head.NamesProcess(start, t) {
		return
	}
	if n := len(h.plain); n > 0 && h.plain[n-1].start == start {
		run := &h.plain[n-1]
		run.first, run.last = min(run.first, t), max(run.last, t)
		return
	}
	h.plain = append(h.plain, writerRun{start, t, t})
}

func (h *writerHistory) addDiverted(start, t int64) {
	if h != nil && !h.wasDiverted(start, t) {
		h.diverted = append(h.diverted, writerRun{start, t, t})
	}
}

// wasDiverted reports whether a process has a diverted sample at or before t.
func (h *writerHistory) wasDiverted(start, t int64) bool {
	return slices.ContainsFunc(h.diverted, func(run writerRun) bool { return run.start == start && run.first <= t })
}

// recordIn tells a series in memory about its last stretch.
func (h *writerHistory) recordIn(s *head.Series, recorder *head.WriterRecorder) {
	if h == nil {
		return
	}
	for _, run := range h.plain {
		recorder.Record(s, run.start, run.last)
	}
	if len(h.plain) > 0 {
		return
	}
	// The process that has displaced the diverted ones is too long ago. One that is just younger keeps them where they are.
	for _, run := range h.diverted {
		younger := run.start + head.StartTolerance + 1
		recorder.Record(s, younger, younger)
	}
}

// placeBacklog places a point that is earlier than the last stretch. A retry goes where its first attempt went.
func (h *writerHistory) placeBacklog(p head.Point) destination {
	var overlapsYounger, overlapsOlder, precedesOwn bool
	for _, run := range h.plain {
		switch {
		case p.IsOlderThan(run.start):
			younger := head.Point{Start: run.start, T: run.first}
			overlapsYounger = overlapsYounger || !younger.MayFollow(p.T)
		case p.IsYoungerThan(run.start):
			overlapsOlder = overlapsOlder || !p.MayFollow(run.last)
		case p.T < run.first:
			precedesOwn = true
		case p.T <= run.last:
			return plainSeries
		}
	}
	switch {
	case h.wasDiverted(p.Start, p.T):
		return divertedSeries
	case overlapsOlder && (precedesOwn || p.IsEarly()):
		return earlySeries
	case overlapsOlder, overlapsYounger:
		return divertedSeries
	}
	return plainSeries
}

// readPastWriters reads the history of those checked series of a batch for which memory is not enough.
func (s *Store) readPastWriters(ctx context.Context, t series.Tenant, b *series.Batch) pastWriters {
	if !slices.ContainsFunc(b.Entries, func(e series.Entry) bool { return e.CheckedPoint != 0 }) {
		return pastWriters{}
	}
	s.catchUpBriefly(ctx, t)
	s.observeIndexGaps()
	past := pastWriters{epoch: s.gaps.epoch()}
	undecided := undecidedSeries(s.known.Tenant(t), b, past.epoch)
	switch {
	case len(undecided.keys) == 0:
	case !undecided.hasBacklog && !s.hasFilesSince(t, undecided.oldestStart): // The samples in memory are recorded already.
		past.isSkipped = true
	default:
		past.series, past.err = s.readUndecided(ctx, t, &undecided)
	}
	if past.err != nil {
		s.reportWriterReadFailure(t, past.err)
	}
	return past
}

// catchUpBriefly keeps a replica that lags from missing a takeover that another has acknowledged, and letting the older process return.
func (s *Store) catchUpBriefly(ctx context.Context, t series.Tenant) {
	ctx, cancel := context.WithTimeout(ctx, writerCatchUpTimeout)
	defer cancel()
	// The write goes on. During an outage, a replica can fail to catch up for hours, which is longer than senders retry.
	if err := s.opts.Peers.Current(ctx); err != nil {
		s.reportWriterReadFailure(t, err)
	}
}

func (s *Store) reportWriterReadFailure(t series.Tenant, err error) {
	s.metrics.writerReadFailures.Inc()
	s.writerReadWarning.Do(func() {
		s.log.Warn("could not read the stored samples of OTLP senders without an ID; if replicas share a series, one of their totals may count as an increase", "tenant", t, "err", err)
	})
}

// undecided describes the checked entries of a batch that memory cannot place.
type undecided struct {
	keys        [][]byte
	times       series.TimeRange // That matter to them.
	oldestStart int64
	hasBacklog  bool
}

func undecidedSeries(known *head.Index, b *series.Batch, epoch uint64) undecided {
	u := undecided{times: series.TimeRange{MinT: math.MaxInt64, MaxT: math.MinInt64}, oldestStart: math.MaxInt64}
	samples, histograms := b.Samples, b.Histograms
	for i := range b.Entries {
		e := &b.Entries[i]
		start, t := e.FirstTimes(samples, histograms)
		samples, histograms = samples[e.Samples:], histograms[e.Histograms:]
		if e.CheckedPoint == 0 || !head.NamesProcess(start, t) {
			continue
		}
		s := known.Lookup(e.Key)
		isBacklog := s != nil && s.Fit(pointOf(e, start, t)) == head.Backlog
		isConfirmed := s != nil && s.ConfirmedIn(epoch)
		if isConfirmed && !isBacklog {
			continue
		}
		u.keys, u.hasBacklog, u.oldestStart = append(u.keys, e.Key), u.hasBacklog || isBacklog, min(u.oldestStart, start)
		u.times.MinT, u.times.MaxT = min(u.times.MinT, t-writerWindow), max(u.times.MaxT, t+writerWindow)
		if !isConfirmed { // Its last stretch can be any time after the point.
			u.times.MaxT = math.MaxInt64
		}
	}
	return u
}

func (s *Store) hasFilesSince(t series.Tenant, minT int64) bool {
	return len(s.Snapshot().Files(t, manifest.Samples, minT, math.MaxInt64)) > 0
}

func (s *Store) readUndecided(ctx context.Context, t series.Tenant, u *undecided) (map[series.Identity]*writerHistory, error) {
	var selector series.Selector
	var identifier series.Identifier
	histories := make(map[series.Identity]*writerHistory, len(u.keys))
	for _, key := range u.keys {
		selector.Add(key)
		histories[identifier.Identify(key).Identity] = &writerHistory{}
	}
	// The matchers also select the diverted series, which only have one more label.
	q := series.Query{Matchers: selector.Matchers(), MinT: u.times.MinT, MaxT: u.times.MaxT, Unsorted: true, AnyOrder: true}
	ctx, cancel := context.WithTimeout(ctx, writerReadTimeout)
	defer cancel()
	return histories, s.readHistories(ctx, t, q, histories)
}

func (s *Store) readHistories(ctx context.Context, t series.Tenant, q series.Query, into map[series.Identity]*writerHistory) (err error) {
	memory := s.opts.QueryMemory.Open()
	defer memory.Close()
	memory.SetPriority(t, budget.Priority{Rule: true}) // Like an alert, a write must not wait for dashboards.
	set, err := s.Select(budget.WithReservation(series.WithPartial(ctx), memory), t, q)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	var key []byte
	var samples series.Samples
	for set.Next() {
		ls := set.At().Labels()
		start, isDiverted := series.ParseStartLabel(ls.Get(series.StartLabel))
		if isDiverted {
			ls = promlabels.NewBuilder(ls).Del(series.StartLabel).Labels()
		}
		key = series.AppendKey(key[:0], ls)
		h := into[series.IdentityOf(key)]
		if h == nil {
			continue
		}
		if err := set.At().Read(&samples); err != nil {
			return err
		}
		if isDiverted && samples.Len() > 0 {
			h.diverted = append(h.diverted, writerRun{start, samples.Times[0], samples.Times[samples.Len()-1]})
			continue
		}
		for i, at := range samples.Times {
			h.addSample(samples.StartAt(i), at)
		}
	}
	return set.Err()
}
