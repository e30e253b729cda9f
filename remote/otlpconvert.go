package remote

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/storage/remote/otlptranslator/prometheusremotewrite"
	"go.opentelemetry.io/collector/pdata/pmetric"

	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

// otlpConversion turns one request into a batch. It adds the common types directly, and the others with Prometheus'
// converter, whose storage.AppenderV2 it is. It tracks which data point each sample comes from, because OTLP reports
// rejections in data points.
type otlpConversion struct {
	decoder  *decoder
	tenant   series.Tenant
	sender   uint64 // See deltaKey.
	settings prometheusremotewrite.Settings
	deltas   *deltaSums // Nil unless deltas are summed up.
	now      time.Time
	// infoInterval is the time between target_info samples.
	infoInterval time.Duration
	promotesAll  bool // All resource attributes become labels.

	keys        *otlpKeys
	convertsAll bool // The converter gets all metrics. Tests compare that with the direct path.
	names       encodedNames
	// plain matches the metrics of the current resource that are neither added nor queued yet.
	plain     plainQueue
	histogram pmetric.HistogramDataPoint // Scratch: the current data point of a plain histogram.

	converter *prometheusremotewrite.PrometheusConverter
	// queue has the current resource, with the metrics that wait for the converter. They are converted before the next
	// metric is added directly, because the order of samples decides which of two duplicates wins, and how deltas add up.
	queue pmetric.Metrics

	filtered int         // Data points rejected before the conversion.
	points   []otlpPoint // The others, in the order of the request.
	next     int         // The point that the next sample belongs to.
	end      int         // The index after the last point of the current resource.
	// One for each of the batch's samples and histograms.
	sampleSources, histogramSources []otlpSource

	metadata   series.Metadata // The last that was added.
	targetInfo []byte          // The key for the current resource; empty if it has none.
	infoSent   map[targetInfoSample]bool
	undo       []deltaUndo
	err        error // Fails the whole request.
	converted  bool  // The batch is complete, so it may reach the store.
}

type otlpPoint struct {
	time     int64 // In nanoseconds.
	samples  int32 // That the converter has yet to deliver.
	delta    bool
	start    startKind // Unless it is ignored, the store checks the point. See series.Entry.CheckedPoint.
	rejected bool
}

// otlpSource is where a sample comes from.
type otlpSource struct {
	point int32 // Index in points; -1 for target_info and for addZero.
	undo  int32 // Index in undo; -1 unless it is a sum of deltas.
}

// targetInfoBytes is the memory of one target_info sample, in the batch and in infoSent.
const targetInfoBytes = 112

var targetInfoMetadata = series.Metadata{Metric: "target_info", Type: "gauge", Help: "Target metadata"}

type targetInfoSample struct {
	labels uint64
	time   int64
}

func (h *handler) newOTLPConversion(d *decoder, tenant series.Tenant) *otlpConversion {
	o := &h.opts.OTLP
	c := &otlpConversion{
		decoder: d, tenant: tenant, deltas: h.deltas, now: h.opts.Now(), infoInterval: o.LookbackDelta / 2,
		promotesAll: o.Config.PromoteAllResourceAttributes,
		infoSent:    map[targetInfoSample]bool{},
		keys:        newOTLPKeys(&o.Config, h.opts.TypeAndUnitLabels, h.translations.get()),
		histogram:   pmetric.NewHistogramDataPoint(),
		queue:       pmetric.NewMetrics(),
		settings: prometheusremotewrite.Settings{
			AddMetricSuffixes:                    o.Config.TranslationStrategy.ShouldAddSuffixes(),
			AllowUTF8:                            !o.Config.TranslationStrategy.ShouldEscape(),
			PromoteResourceAttributes:            prometheusremotewrite.NewPromoteResourceAttributes(promotingInstance(o.Config)),
			KeepIdentifyingResourceAttributes:    o.Config.KeepIdentifyingResourceAttributes,
			ConvertHistogramsToNHCB:              o.Config.ConvertHistogramsToNHCB,
			PromoteScopeMetadata:                 o.Config.PromoteScopeMetadata,
			LabelNameUnderscoreSanitization:      o.Config.LabelNameUnderscoreSanitization,
			LabelNamePreserveMultipleUnderscores: o.Config.LabelNamePreserveMultipleUnderscores,
			AllowDeltaTemporality:                o.NativeDelta,
			EnableTypeAndUnitLabels:              h.opts.TypeAndUnitLabels,
			LookbackDelta:                        math.MaxInt64, // Only the labels of target_info are used: see addTargetInfo.
		},
	}
	c.converter = prometheusremotewrite.NewPrometheusConverter(c)
	c.queue.ResourceMetrics().AppendEmpty()
	if c.infoInterval <= 0 {
		c.infoInterval = defaultLookback / 2
	}
	return c
}

// convert adds md to the decoder's batch, and empties md. plain is the result of takePlainMetrics, or nil.
func (c *otlpConversion) convert(ctx context.Context, md pmetric.Metrics, plain []plainQueue) error {
	if plain == nil {
		plain = make([]plainQueue, md.ResourceMetrics().Len())
	}
	ends := make([]int, md.ResourceMetrics().Len()) // Of each resource, in c.points.
	for i, rm := range md.ResourceMetrics().All() {
		plain[i] = c.filterResource(rm, plain[i])
		ends[i] = len(c.points)
	}
	if err := c.separateScopes(md, plain); err != nil {
		return err
	}
	resource := pmetric.NewResourceMetrics()
	for i, rm := range md.ResourceMetrics().All() {
		rm.MoveTo(resource) // The previous one can now be garbage collected.
		c.plain, plain[i] = plain[i], nil
		first := c.end
		c.end = ends[i]
		if c.end == first {
			continue
		}
		err := c.addResource(ctx, resource)
		if err == nil {
			err = c.addTargetInfo(c.points[first:c.end])
		}
		if err != nil && !errors.Is(err, errResourceRejected) {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	c.converted = true
	return nil
}

// addResource adds the data points of a filtered resource, and sets c.targetInfo.
//
// After the first collision of label names, the converter gets the rest of the resource. Collisions tend to recur, and each
// call of the converter translates the resource's attributes again.
func (c *otlpConversion) addResource(ctx context.Context, rm pmetric.ResourceMetrics) error {
	queued := c.queue.ResourceMetrics().At(0)
	attributes := rm.Resource().Attributes()
	c.targetInfo = c.targetInfo[:0]
	direct := !c.convertsAll && c.keys.setResource(attributes)
	if direct {
		c.targetInfo, direct = c.keys.appendTargetInfo(c.targetInfo, attributes)
	}
	c.settings.DisableTargetInfo = direct
	rm.Resource().MoveTo(queued.Resource())
	for _, sm := range rm.ScopeMetrics().All() {
		if direct {
			var err error
			if direct, err = c.addScope(ctx, sm); err != nil {
				return err
			}
		}
		if !direct {
			for _, m := range sm.Metrics().All() {
				c.plain.pop().restore(m)
			}
			sm.MoveTo(queued.ScopeMetrics().AppendEmpty())
		}
	}
	return c.convertQueue(ctx)
}

// addScope adds or queues the metrics of a scope. If label names collide, it returns false and leaves only the remaining
// data points in sm.
func (c *otlpConversion) addScope(ctx context.Context, sm pmetric.ScopeMetrics) (complete bool, err error) {
	if !c.keys.setScope(sm) {
		return false, nil
	}
	for i, m := range sm.Metrics().All() {
		if !c.hasDirectType(m) {
			c.plain.pop().restore(m)
			c.queueMetric(sm, i)
			continue
		}
		if err := c.convertQueue(ctx); err != nil {
			return false, err
		}
		if complete, err := c.addDirectly(m, c.plain.peek()); !complete {
			sm.Metrics().RemoveIf(firstElements[pmetric.Metric](i))
			return false, err
		}
		c.plain.pop()
	}
	return true, nil
}

// queueMetric moves metric i of a scope to the queue.
func (c *otlpConversion) queueMetric(sm pmetric.ScopeMetrics, i int) {
	scopes := c.queue.ResourceMetrics().At(0).ScopeMetrics()
	if scopeIsQueued := i > 0 && scopes.Len() > 0; !scopeIsQueued {
		queued := scopes.AppendEmpty()
		if c.keys.promotesScope(sm.Scope()) {
			sm.Scope().CopyTo(queued.Scope())
			queued.SetSchemaUrl(sm.SchemaUrl())
		}
	}
	sm.Metrics().At(i).MoveTo(scopes.At(scopes.Len() - 1).Metrics().AppendEmpty())
}

// errResourceRejected ends the conversion of a resource, but not of the request.
var errResourceRejected = errors.New("the rest of the resource was rejected")

// convertQueue passes the queued metrics to Prometheus' converter.
func (c *otlpConversion) convertQueue(ctx context.Context) error {
	scopes := c.queue.ResourceMetrics().At(0).ScopeMetrics()
	if scopes.Len() == 0 {
		return nil
	}
	_, err := c.converter.FromMetrics(ctx, c.queue, c.settings)
	scopes.RemoveIf(func(pmetric.ScopeMetrics) bool { return true })
	switch {
	case c.err != nil:
		return c.err
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		c.rejectResource(err)
		return errResourceRejected
	}
	return nil
}

// rejectResource handles an error of the converter. After filtering, that is a resource attribute with an invalid name:
// it costs all data points if the attribute is promoted, and otherwise only target_info.
func (c *otlpConversion) rejectResource(err error) {
	c.decoder.setAside.Reject(series.ReasonLabels, max(1, c.end-c.next), func() string { return "resource attributes: " + err.Error() })
	for ; c.next < c.end; c.next++ {
		c.points[c.next].rejected = true
	}
}

// Append implements storage.AppenderV2.
func (c *otlpConversion) Append(_ storage.SeriesRef, ls labels.Labels, start, t int64, v float64, h *histogram.Histogram, _ *histogram.FloatHistogram, o storage.AppendV2Options) (storage.SeriesRef, error) {
	if c.next == c.end { // It follows the resource's last data point.
		c.targetInfo = series.AppendKey(c.targetInfo[:0], ls)
		return 0, nil
	}
	point := c.next
	if c.points[point].samples--; c.points[point].samples == 0 {
		c.next++
	}
	c.err = c.addConverted(point, ls, otlpValue{start: start, float: v, histogram: h}, t, &o)
	if c.err != nil {
		return 0, context.Canceled // The converter carries on after any other error.
	}
	return 0, nil
}

// Commit implements storage.AppenderV2. The converter does not call it.
func (*otlpConversion) Commit() error { return nil }

// Rollback implements storage.AppenderV2. The converter does not call it.
func (*otlpConversion) Rollback() error { return nil }

// otlpValue is a float or, if histogram is set, a native histogram.
type otlpValue struct {
	start     int64
	zeroAt    int64 // Set for the first value of a sum of deltas: when the sum was still zero.
	float     float64
	histogram *histogram.Histogram
}

// addConverted adds a series with one sample from the converter.
func (c *otlpConversion) addConverted(point int, ls labels.Labels, v otlpValue, t int64, o *storage.AppendV2Options) error {
	d := c.decoder
	if err := c.describe(series.Metadata{Metric: o.MetricFamilyName, Type: string(o.Metadata.Type), Help: o.Metadata.Help, Unit: o.Metadata.Unit}); err != nil {
		return err
	}
	d.scratch = series.AppendKey(d.scratch[:0], ls)
	key, err := c.openSeries(len(d.scratch))
	if err != nil {
		return err
	}
	key = append(key, d.scratch...)
	if ok, err := c.addSample(point, key, v, t); !ok {
		return err
	}
	for _, x := range o.Exemplars {
		if err := d.count(); err != nil {
			return err
		}
		text := exemplarLabels{builder: &d.builder}
		d.builder.Reset()
		x.Labels.Range(func(l labels.Label) { text.add([]byte(l.Name), []byte(l.Value)) })
		d.exemplar(series.Exemplar{T: x.Ts, V: x.Value}, text)
	}
	d.close(key)
	return nil
}

// addSample adds a sample of a data point to the open series. If it returns false, the series must not be closed: either
// there is an error, or a delta was rejected.
func (c *otlpConversion) addSample(point int, key []byte, v otlpValue, t int64) (ok bool, err error) {
	d := c.decoder
	if err := d.count(); err != nil {
		return false, err
	}
	source := otlpSource{point: int32(point), undo: -1}
	if start := c.points[point].start; start != ignoredStart {
		d.current.checkedPoint = uint32(point) + 1
		if start == exactStart {
			d.current.checkedPoint |= series.ExactStart
		}
	}
	if c.points[point].delta {
		undo := len(c.undo)
		var bad fault
		if v, bad = c.sumDelta(point, key, v); bad.reason != "" {
			c.points[point].rejected = true
			d.setAside.RejectSeries(bad.reason, key, 1, func() string { return pipeline.Describe(key) + ": " + bad.message })
			return false, nil
		}
		size := int64(deltaUndoBytes)
		if len(c.undo) > undo { // A stale marker is not added to the sum.
			source.undo = int32(undo)
			size += c.undo[undo].after.size() - deltaSumBytes // Its histogram.
		}
		if err := d.charge(size); err != nil {
			return false, err
		}
	}
	if v.zeroAt != 0 && c.metadata.Type != string(model.MetricTypeGauge) {
		if err := c.addZero(v); err != nil {
			return false, err
		}
	}
	if v.histogram == nil {
		d.sample(series.Sample{T: t, V: v.float, Start: v.start})
		c.sampleSources = append(c.sampleSources, source)
	} else if err := d.histogram(series.Histogram{T: t, Start: v.start, H: v.histogram}); err != nil {
		return false, err
	} else if len(d.batch.Histograms) > len(c.histogramSources) {
		c.histogramSources = append(c.histogramSources, source)
	} else {
		c.markRejected(source)
	}
	return true, nil
}

// addZero starts a sum of deltas. Without the zero, increase() would miss the first delta, and also the counter reset if
// the series had an earlier sum that was not higher.
func (c *otlpConversion) addZero(v otlpValue) error {
	d, h, start := c.decoder, v.histogram, min(v.start, v.zeroAt)
	if err := d.count(); err != nil {
		return err
	}
	if h == nil {
		d.sample(series.Sample{T: v.zeroAt, Start: start})
		c.sampleSources = append(c.sampleSources, otlpSource{-1, -1})
		return nil
	}
	err := d.histogram(series.Histogram{T: v.zeroAt, Start: start, H: &histogram.Histogram{Schema: h.Schema, ZeroThreshold: h.ZeroThreshold, CustomValues: h.CustomValues}})
	if len(d.batch.Histograms) > len(c.histogramSources) {
		c.histogramSources = append(c.histogramSources, otlpSource{-1, -1})
	}
	return err
}

// describe sets the metadata of the series that follow.
func (c *otlpConversion) describe(m series.Metadata) error {
	changed := m != c.metadata
	c.metadata = m // Comparing equal strings is only fast if they share their memory.
	if !changed {
		return nil
	}
	m.Help, m.Unit = strings.ToValidUTF8(m.Help, "\uFFFD"), strings.ToValidUTF8(m.Unit, "\uFFFD")
	return c.decoder.describe(m)
}

// openSeries starts a series in the decoder, and returns an empty slice with room for its key.
func (c *otlpConversion) openSeries(keySize int) ([]byte, error) {
	if err := c.decoder.open(); err != nil {
		return nil, err
	}
	return c.decoder.keys.Take(keySize)
}

// onReject marks the data point of a sample that the pipeline has rejected.
func (c *otlpConversion) onReject(histogram bool, index int) {
	if histogram {
		c.markRejected(c.histogramSources[index])
	} else {
		c.markRejected(c.sampleSources[index])
	}
}

func (c *otlpConversion) markRejected(s otlpSource) {
	if s.point >= 0 {
		c.points[s.point].rejected = true
	}
	if s.undo >= 0 {
		c.undo[s.undo].rejected = true
	}
}

// rejectedPoints is the number of data points of which at least one sample was rejected.
func (c *otlpConversion) rejectedPoints() int {
	n := c.filtered
	for _, p := range c.points {
		if p.rejected {
			n++
		}
	}
	return n
}

// addTargetInfo adds the target_info samples of the resource with these points. Prometheus writes one per interval from
// the first point to the last. Here only those next to a point are written, so that two points that are a year apart do
// not become 200,000 samples.
func (c *otlpConversion) addTargetInfo(points []otlpPoint) error {
	if len(c.targetInfo) == 0 {
		return nil
	}
	first, last := points[0].time, points[0].time
	for _, p := range points {
		first, last = min(first, p.time), max(last, p.time)
	}
	interval, hash := int64(c.infoInterval), series.HashKey(c.targetInfo)
	var times []int64
	for i, p := range points {
		if i > 0 && p.time == points[i-1].time {
			continue
		}
		before := p.time - (p.time-first)%interval
		for _, at := range [...]int64{before, before + min(interval, last-before)} {
			if s := (targetInfoSample{hash, at / 1e6}); !c.infoSent[s] {
				if err := c.decoder.charge(targetInfoBytes); err != nil {
					return err
				}
				c.infoSent[s], times = true, append(times, s.time)
			}
		}
	}
	if len(times) == 0 { // An earlier resource of the request was the same.
		return nil
	}
	if err := c.describe(targetInfoMetadata); err != nil {
		return err
	}
	key, err := c.openSeries(len(c.targetInfo))
	if err != nil {
		return err
	}
	slices.Sort(times)
	for _, t := range times {
		c.decoder.sample(series.Sample{T: t, V: 1})
		c.sampleSources = append(c.sampleSources, otlpSource{-1, -1})
	}
	c.decoder.close(append(key, c.targetInfo...))
	return nil
}
