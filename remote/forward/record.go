package forward

import (
	"encoding/binary"
	"hash/maphash"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"
	"google.golang.org/protobuf/encoding/protowire"

	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

// payload is an uncompressed remote-write 1.0 request. Concatenated bodies are a valid request too.
type payload struct {
	body    []byte
	samples int // Including histograms.
}

// encodeRecord returns a queue record; see ../FORMAT.md.
func encodeRecord(t series.Tenant, p payload) []byte {
	record := binary.AppendUvarint(nil, uint64(len(t)))
	record = append(record, t...)
	record = binary.AppendUvarint(record, uint64(p.samples))
	return append(record, snappy.Encode(nil, p.body)...)
}

func decodeRecord(record []byte) (series.Tenant, payload, error) {
	name, i := protowire.ConsumeBytes(record)
	samples, n := protowire.ConsumeVarint(record[max(i, 0):])
	if i < 0 || n < 0 {
		return "", payload{}, series.Errorf(series.ErrCorrupt, "the record header is truncated")
	}
	t, err := series.ParseTenant(string(name))
	var body []byte
	if err == nil {
		body, err = snappy.Decode(nil, record[i+n:])
	}
	if err != nil {
		return "", payload{}, series.Errorf(series.ErrCorrupt, "decode record: %v", err)
	}
	return t, payload{body, int(samples)}, nil
}

// Field numbers in prompb/types.proto and prompb/remote.proto.
const (
	requestSeries, requestMetadata                   = 1, 3
	seriesSamples, seriesExemplars, seriesHistograms = 2, 3, 4
	seriesLabels, histogramTime                      = 1, 15
	sampleValue, sampleTime                          = 1, 2
)

// recordEncoder cuts one batch into records, each of which fits in one request.
type recordEncoder struct {
	*endpoint
	tenant  series.Tenant
	minTime int64
	current payload
	key     []byte // The labels of the current series, sorted.
	series  []byte // Its fields that are not in current yet.

	enqueue     func(records [][]byte)
	records     [][]byte // Not enqueued yet.
	recordBytes int
	repeatBytes int // How many more bytes of labels may be repeated to keep floats and histograms in order.

	scratch   labels.ScratchBuilder
	keyBuffer []byte
}

// encode passes the queue records for a batch to enqueue, a few megabytes at a time.
func (to *endpoint) encode(t series.Tenant, b *series.Batch, enqueue func(records [][]byte)) {
	e := recordEncoder{endpoint: to, tenant: t, minTime: to.oldestAllowed(), enqueue: enqueue, repeatBytes: maxRequestBytes}
	var postponed []forwardedSeries
	for _, s := range inTimeOrder(b, e.keyOf) {
		if rest := e.addSeries(s); len(rest) > 0 {
			postponed = append(postponed, forwardedSeries{key: s.key, histograms: rest})
		}
	}
	e.endRecord()
	for _, s := range postponed {
		e.addSeries(s)
	}
	e.endRecord()
	for _, m := range to.sentMetadata.changed(t, b.Metadata, to.metadataInterval) {
		e.current.body = appendMessage(e.current.body, requestMetadata, &prompb.MetricMetadata{
			MetricFamilyName: m.Metric, Type: prompb.FromMetadataType(model.MetricType(m.Type)), Help: m.Help, Unit: m.Unit,
		})
		e.added(0)
	}
	e.endRecord()
	enqueue(e.records)
}

// keyOf applies write_relabel_configs and sorts the labels, as remote write requires. It returns nil if the series is not
// to be sent. The result is valid until the next call.
func (e *recordEncoder) keyOf(entry series.Entry) []byte {
	ls, err := series.ParseKey(entry.Key, &e.scratch, series.Limits{})
	if err != nil {
		return nil // The store has rejected it too.
	}
	if len(e.rules) > 0 {
		var keep bool
		if ls, keep, err = pipeline.ApplyRules(ls, e.rules); err != nil {
			e.rejected.Add(float64(entry.Samples + entry.Histograms))
			if e.rejectionLog.allow() {
				e.log.Warn("cannot forward a series; check write_relabel_configs", "tenant", e.tenant, "err", err)
			}
		}
		if !keep {
			return nil
		}
	}
	if ls.IsEmpty() {
		return nil
	}
	e.keyBuffer = series.AppendKey(e.keyBuffer[:0], ls)
	return e.keyBuffer
}

// addSeries adds floats and histograms in time order. Receivers read the floats of a TimeSeries message before its
// histograms, so a float that follows a histogram starts another message, which repeats the labels. Once repeatBytes is
// used up, it returns the remaining histograms, which have to go into a later record.
func (e *recordEncoder) addSeries(s forwardedSeries) (postponed []series.Histogram) {
	if !e.histograms {
		s.histograms = nil
	}
	e.key = s.key
	e.repeatBytes += len(s.key) // Every series may change its type once.
	afterHistogram := false
	for len(s.samples)+len(s.histograms) > 0 {
		if len(s.samples) == 0 || len(s.histograms) > 0 && s.histograms[0].T < s.samples[0].T {
			e.addHistogram(s.histograms[0])
			s.histograms, afterHistogram = s.histograms[1:], true
			continue
		}
		if afterHistogram {
			e.endSeries()
			if e.repeatBytes -= len(s.key); e.repeatBytes < len(s.key) {
				postponed, s.histograms = s.histograms, nil
			}
		}
		e.addSample(s.samples[0])
		s.samples, afterHistogram = s.samples[1:], false
	}
	for _, x := range s.exemplars {
		if e.exemplars && x.T >= e.minTime {
			e.series = appendMessage(e.series, seriesExemplars, &prompb.Exemplar{Labels: prompb.FromLabels(x.Labels, nil), Value: x.V, Timestamp: x.T})
			e.added(0)
		}
	}
	e.endSeries()
	return postponed
}

func (e *recordEncoder) addSample(s series.Sample) {
	if e.tooOld(s.T) {
		return
	}
	e.series = protowire.AppendTag(e.series, seriesSamples, protowire.BytesType)
	e.series = protowire.AppendVarint(e.series, uint64(1+8+1+protowire.SizeVarint(uint64(s.T))))
	e.series = protowire.AppendFixed64(protowire.AppendTag(e.series, sampleValue, protowire.Fixed64Type), math.Float64bits(s.V))
	e.series = protowire.AppendVarint(protowire.AppendTag(e.series, sampleTime, protowire.VarintType), uint64(s.T))
	e.added(1)
}

func (e *recordEncoder) addHistogram(h series.Histogram) {
	if e.tooOld(h.T) {
		return
	}
	var m prompb.Histogram
	if h.H != nil {
		m = prompb.FromIntHistogram(h.T, h.H)
	} else {
		m = prompb.FromFloatHistogram(h.T, h.FH)
	}
	e.series = appendMessage(e.series, seriesHistograms, &m)
	e.added(1)
}

// tooOld reports whether a sample is past sample_age_limit, and counts it if so.
func (e *recordEncoder) tooOld(t int64) bool {
	if t < e.minTime {
		e.expired.Inc()
	}
	return t < e.minTime
}

// added ends the record if it has become full.
func (e *recordEncoder) added(samples int) {
	if e.current.samples += samples; e.current.samples >= e.maxSamples || len(e.current.body)+len(e.series) >= maxRequestBytes {
		e.endSeries()
		e.endRecord()
	}
}

func (e *recordEncoder) endSeries() {
	if len(e.series) > 0 {
		body := protowire.AppendTag(e.current.body, requestSeries, protowire.BytesType)
		body = protowire.AppendVarint(body, uint64(len(e.key)+len(e.series)))
		e.current.body, e.series = append(append(body, e.key...), e.series...), e.series[:0]
	}
}

func (e *recordEncoder) endRecord() {
	if len(e.current.body) == 0 {
		return
	}
	record := encodeRecord(e.tenant, e.current)
	e.records, e.current = append(e.records, record), payload{body: e.current.body[:0]}
	if e.recordBytes += len(record); e.recordBytes >= maxRequestBytes {
		e.enqueue(e.records)
		e.records, e.recordBytes = nil, 0
	}
}

// appendMessage appends a message as a field.
func appendMessage(to []byte, field protowire.Number, m interface{ Marshal() ([]byte, error) }) []byte {
	text, err := m.Marshal()
	if err != nil {
		panic("BUG: " + err.Error()) // Generated code cannot fail on plain fields.
	}
	return protowire.AppendBytes(protowire.AppendTag(to, field, protowire.BytesType), text)
}

// payloadOf encodes the parts of list whose timestamps pass keep.
func payloadOf(list []prompb.TimeSeries, keep func(t int64) bool) (p payload) {
	for _, ts := range list {
		ts.Samples = slices.DeleteFunc(slices.Clone(ts.Samples), func(s prompb.Sample) bool { return !keep(s.Timestamp) })
		ts.Histograms = slices.DeleteFunc(slices.Clone(ts.Histograms), func(h prompb.Histogram) bool { return !keep(h.Timestamp) })
		ts.Exemplars = slices.DeleteFunc(slices.Clone(ts.Exemplars), func(x prompb.Exemplar) bool { return !keep(x.Timestamp) })
		if samples := len(ts.Samples) + len(ts.Histograms); samples+len(ts.Exemplars) > 0 {
			p.body, p.samples = appendMessage(p.body, requestSeries, &ts), p.samples+samples
		}
	}
	return p
}

// decode returns the series of p and the sorted timestamps of their samples. A metadata record has neither.
func (p payload) decode() (list []prompb.TimeSeries, times []int64) {
	var r prompb.WriteRequest
	if r.Unmarshal(p.body) != nil {
		return nil, nil // It is sent as it is, and the receiver rejects it.
	}
	for _, ts := range r.Timeseries {
		for _, s := range ts.Samples {
			times = append(times, s.Timestamp)
		}
		for _, h := range ts.Histograms {
			times = append(times, h.Timestamp)
		}
	}
	slices.Sort(times)
	return r.Timeseries, times
}

// since returns p without the samples before minTime.
func (p payload) since(minTime int64) payload {
	list, times := p.decode()
	if len(times) == 0 || times[0] >= minTime {
		return p
	}
	return payloadOf(list, func(t int64) bool { return t >= minTime })
}

// split cuts p in two, or returns nil if it cannot be cut. Receivers mostly reject samples for their age, so it cuts by
// time if the samples form an older and a newer group, and otherwise by series. Exemplars of one series are cut last.
func (p payload) split() []payload {
	list, times := p.decode()
	if len(list) == 0 {
		return p.splitMetadata()
	}
	var first, span int64
	if len(times) > 0 {
		first, span = times[0], times[len(times)-1]-times[0]
	}
	all := func(int64) bool { return true }
	grouped := span > time.Minute.Milliseconds() && !slices.ContainsFunc(times, func(t int64) bool { return t > first+span/4 && t < first+span/4*3 })
	switch {
	case len(list) > 1 && !grouped:
		return []payload{payloadOf(list[:len(list)/2], all), payloadOf(list[len(list)/2:], all)}
	case span > 0:
		middle := first + span/2
		return []payload{payloadOf(list, func(t int64) bool { return t <= middle }), payloadOf(list, func(t int64) bool { return t > middle })}
	case len(list[0].Exemplars) > 1 || len(list[0].Exemplars) == 1 && len(times) > 0:
		exemplars := list[0].Exemplars
		rest := []prompb.TimeSeries{{Labels: list[0].Labels, Exemplars: exemplars[len(exemplars)/2:]}}
		list[0].Exemplars = exemplars[:len(exemplars)/2]
		return []payload{payloadOf(list, all), payloadOf(rest, all)}
	}
	return nil
}

// splitMetadata is split for a metadata record.
func (p payload) splitMetadata() []payload {
	var r prompb.WriteRequest
	if r.Unmarshal(p.body) != nil || len(r.Metadata) < 2 {
		return nil
	}
	halves := make([]payload, 2)
	for i := range r.Metadata {
		half := &halves[2*i/len(r.Metadata)]
		half.body = appendMessage(half.body, requestMetadata, &r.Metadata[i])
	}
	return halves
}

// sentMetadata remembers which metadata a receiver has, because clients repeat it in every request.
type sentMetadata struct {
	mu    sync.Mutex
	known map[uint64]uint64 // From the hash of a metadataKey to the hash of its metadata.
	seed  maphash.Seed
	since time.Time
}

// maxSentMetadata bounds the memory of sentMetadata. Metadata of further metrics is sent every time.
const maxSentMetadata = 100_000

type metadataKey struct {
	tenant series.Tenant
	metric string
}

// changed returns the entries of list that were not sent within the current interval. An interval of 0 sends none.
func (m *sentMetadata) changed(t series.Tenant, list []series.Metadata, interval time.Duration) (out []series.Metadata) {
	if len(list) == 0 || interval == 0 {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := time.Now(); m.known == nil || now.Sub(m.since) >= interval {
		m.known, m.seed, m.since = map[uint64]uint64{}, maphash.MakeSeed(), now
	}
	for _, x := range list {
		key, hash := maphash.Comparable(m.seed, metadataKey{t, x.Metric}), maphash.Comparable(m.seed, x)
		before, known := m.known[key]
		if !known || before != hash {
			out = append(out, x)
		}
		if known || len(m.known) < maxSentMetadata {
			m.known[key] = hash
		}
	}
	return out
}
