package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/internal/work"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// target is what the outputs of one kind have in common.
type target struct {
	kind           manifest.Kind
	partition      string
	level          int
	unit           plan.Unit
	window         int64 // Milliseconds; 0 does not cut.
	seq, clean     int64
	samplesDropped bool
	created        int64 // Milliseconds; 0 is the time of writing.
	// unitAt, if not nil, cuts raw samples into shorter units. Unless level is 0, each file gets the level of its unit.
	unitAt func(t int64) plan.Unit
}

// target is that of a job which makes files of a kind out of inputs that are
// read with the snapshot's masks.
func (w *task) target(kind manifest.Kind, inputs []*manifest.File) target {
	t := target{kind: kind, partition: w.job.Partition, level: w.job.Level, unit: w.job.Unit, clean: w.snapshot.Version()}
	if kind == manifest.Samples {
		t.window = w.job.Window
	}
	for _, f := range inputs {
		t.seq = max(t.seq, f.Seq)
	}
	return t
}

// outputs writes the files of one target. Series come in order, each once, and
// begin is called before each of them.
type outputs struct {
	target
	w      *task
	labels []string // Names of labels, most used first.
	// For block.Options.
	spellings map[string]string
	maxBytes  int64   // Where a file ends; 0: nowhere.
	maxSeries int64   // Of all open files together, because their indexes are in memory; 0: no limit.
	rowBytes  float64 // What a row took in the inputs.
	open      map[int64]*output
}

// output is one file being written.
type output struct {
	id, name string
	unit     plan.Unit
	level    int
	object   bucket.Writer
	paced    *work.PacedWriter
	samples  *block.Writer // Either this or buckets.
	buckets  *block.AggregateWriter
	fieldSet int64 // See manifest.File.

	digest Digest
	last   labels.Labels // The series in the making, if there is one.

	counted     int64 // Bytes written when they were looked at last …
	countedRows int64 // … and rows then: later ones wait in the writer.
}

// samplesPerAggregate is a low estimate of how many raw samples take the space of one aggregate. It only affects where files are cut.
const samplesPerAggregate = 4

func (w *task) newOutputs(t target, from []*source) *outputs {
	o := &outputs{target: t, w: w, labels: labelNames(from), spellings: map[string]string{}, maxBytes: w.x.opts.MaxFileBytes, maxSeries: w.job.MaxSeries, open: map[int64]*output{}}
	bytes, rows := int64(0), int64(0)
	for _, s := range from {
		bytes, rows = bytes+s.Size, rows+s.Rows
		for _, label := range s.spelled {
			o.spellings[label] = ""
		}
	}
	o.rowBytes = float64(bytes) / float64(max(rows, 1))
	if w.job.MaxFileBytes > 0 {
		if o.maxBytes = min(o.maxBytes, w.job.MaxFileBytes); t.kind != manifest.Samples {
			o.rowBytes *= samplesPerAggregate
		}
	}
	return o
}

// labelNames returns the label names of the series of sources, the most used first.
func labelNames(from []*source) []string {
	count := map[string]int{}
	for _, s := range from {
		for name, n := range s.labels {
			count[name] += n
		}
	}
	return slices.SortedFunc(maps.Keys(count), func(a, b string) int {
		return cmp.Or(cmp.Compare(count[b], count[a]), cmp.Compare(a, b))
	})
}

// spelled returns the labels whose columns were kept apart in a file. They stay so in the outputs.
func spelled(ctx context.Context, index *block.File) (found []string) {
	layout, err := index.Layout(ctx)
	if err != nil {
		return nil // Its rows can be read all the same.
	}
	for i, label := range layout.Labels {
		if layout.Columns[i] != label && !layout.Iceberg { // Iceberg-compatible files rename columns for other reasons too.
			found = append(found, strings.Clone(strings.ToLower(label)))
		}
	}
	return found
}

// begin is called before each series: it ends files that are full.
func (o *outputs) begin() error {
	var total, largest int64
	for _, f := range o.open {
		total, largest = total+f.digest.Series, max(largest, f.digest.Series)
	}
	for window, f := range o.open {
		full := o.maxBytes > 0 && o.size(f) >= o.maxBytes || o.maxSeries > 0 && total >= o.maxSeries && f.digest.Series == largest
		if !full {
			continue
		}
		delete(o.open, window)
		if err := o.end(f); err != nil {
			return err
		}
	}
	return nil
}

// size is about the size of a file if it ended now.
func (o *outputs) size(f *output) int64 {
	if f.counted != f.paced.Written {
		f.counted, f.countedRows = f.paced.Written, f.digest.Rows
	}
	return f.counted + int64(o.rowBytes*float64(f.digest.Rows-f.countedRows))
}

// samples adds samples of the series that was begun; they follow those that were
// added before.
func (o *outputs) samples(ls labels.Labels, s *series.Samples) error {
	if o.window == 0 && o.unitAt == nil {
		return o.addSamples(0, ls, s)
	}
	for from := 0; from < s.Len(); {
		window, width := o.windowOf(s.Times[from])
		_, to := s.Range(s.Times[from], window+width-1)
		part := view(s, from, to)
		if err := o.addSamples(window, ls, &part); err != nil {
			return err
		}
		from = to
	}
	return nil
}

// windowOf returns the time range of the output that a timestamp belongs to.
func (o *outputs) windowOf(t int64) (start, width int64) {
	if o.unitAt != nil {
		u := o.unitAt(t)
		return u.First(), int64(u.Days) * series.DayMillis
	}
	return floor(t, o.window), o.window
}

// floor is the greatest multiple of width that is not above t.
func floor(t, width int64) int64 {
	if over := t % width; over < 0 {
		return t - over - width
	} else {
		return t - over
	}
}

func (o *outputs) addSamples(window int64, ls labels.Labels, s *series.Samples) error {
	if s.Len() == 0 {
		return nil
	}
	f, err := o.file(window)
	if err != nil {
		return err
	}
	f.begin(ls)
	f.digest.AddSamples(s)
	return f.samples.Append(ls, s)
}

// addBuckets adds all aggregates of one series.
func (o *outputs) addBuckets(ls labels.Labels, a *aggregate.Buckets) error {
	if a.Len() == 0 {
		return nil
	}
	f, err := o.file(0)
	if err != nil {
		return err
	}
	f.begin(ls)
	f.digest.AddBuckets(a)
	return f.buckets.Append(ls, a)
}

// begin notes that samples of a series come.
func (f *output) begin(ls labels.Labels) {
	if f.digest.Series == 0 || !labels.Equal(f.last, ls) {
		f.digest.AddSeries(ls)
		f.last = ls
	}
}

// file returns the file in the making of a window.
func (o *outputs) file(window int64) (*output, error) {
	if f := o.open[window]; f != nil {
		return f, nil
	}
	f, err := o.create(window)
	if err != nil {
		return nil, fmt.Errorf("create output: %w", err)
	}
	o.open[window] = f
	return f, nil
}

func (o *outputs) create(window int64) (*output, error) {
	j := o.w.job
	f := &output{id: ulid.Make().String(), unit: o.unit, level: o.level}
	if o.unitAt != nil {
		f.unit = o.unitAt(window)
		f.level = min(o.level, plan.LevelOf(f.unit))
	}
	if j.Iceberg {
		if err := o.w.register(o.labels); err != nil {
			return nil, err
		}
		f.fieldSet = o.w.fields.Set()
	}
	f.name = series.ObjectName(j.Tenant, o.kind, f.unit.Day, f.unit.Days, o.partition, f.level, f.id)
	object, err := o.w.x.opts.Bucket.Create(o.w.ctx, f.name)
	if err != nil {
		return nil, err
	}
	f.object = object
	f.paced = o.w.pace.Writer(checkedWriter{object, o.w.x.opts.MayWrite})
	o.w.writing = append(o.w.writing, object)
	if o.kind == manifest.Samples {
		f.samples, err = block.NewWriter(f.paced, o.options())
	} else {
		f.buckets, err = block.NewAggregateWriter(f.paced, o.aggregateOptions())
	}
	return f, err
}

// encodingLevel returns the level whose compression the files get. The parts of a split are of level 0, but most are never merged again.
func (o *outputs) encodingLevel() int {
	if o.w.job.Split {
		return plan.LevelMonth
	}
	return o.level
}

// checkedWriter applies Options.MayWrite.
type checkedWriter struct {
	to  io.Writer
	may func(bytes int) error
}

func (w checkedWriter) Write(p []byte) (int, error) {
	if w.may != nil {
		if err := w.may(len(p)); err != nil {
			return 0, err
		}
	}
	return w.to.Write(p)
}

func (o *outputs) options() block.Options {
	var seriesCount int64
	for _, in := range o.w.job.Inputs {
		seriesCount = max(seriesCount, in.File.Series)
	}
	b := block.LevelOptions(o.encodingLevel()).ForSeries(int(seriesCount))
	b.BlockSeries = cmp.Or(o.w.x.opts.BlockSeries, block.DefaultBlockSeries)
	b.Labels, b.Spellings, b.Writer, b.Sequence = o.labels, o.spellings, o.w.x.opts.Node, o.seq
	b.Iceberg, b.Fields = o.w.job.Iceberg, o.w.fields.List()
	most := o.w.x.rowGroupRows(writers(o.w.job))
	if b.RowGroupRows == 0 {
		b.RowGroupRows = block.DefaultRowGroupRows
	}
	b.RowGroupRows = min(b.RowGroupRows, most)
	return b
}

// aggregateOptions: a row is many times as long as one of a sample.
func (o *outputs) aggregateOptions() block.AggregateOptions {
	b := o.options()
	b.MinPageRows, b.PageRows, b.RowGroupRows = 0, 0, max(b.RowGroupRows/8, block.DefaultAggregatePageRows)
	return block.AggregateOptions{Options: b, Resolution: o.kind.Resolution()}
}

// finish ends all files.
func (o *outputs) finish() error {
	for _, window := range slices.Sorted(maps.Keys(o.open)) {
		if err := o.end(o.open[window]); err != nil {
			return err
		}
	}
	clear(o.open)
	return nil
}

// end completes a file, gives its object a name, and reads it again.
func (o *outputs) end(f *output) error {
	meta, err := f.close()
	if err != nil {
		return fmt.Errorf("write output %s: %w", f.name, err)
	}
	t := o.target
	t.unit, t.level = f.unit, f.level
	return o.w.settle(f, t, meta)
}

func (f *output) close() (block.Meta, error) {
	if f.samples != nil {
		return f.samples.Close()
	}
	return f.buckets.Close()
}

// settle makes an output's object durable, and notes it with what the catalog
// must know once it was found to be right.
func (w *task) settle(f *output, t target, meta block.Meta) error {
	err := f.object.Commit()
	w.writing = slices.DeleteFunc(w.writing, func(o bucket.Writer) bool { return o == f.object })
	if errors.Is(err, bucket.ErrExists) {
		return fmt.Errorf("output %s: %w", f.name, err) // Somebody else's.
	}
	file := w.file(f, t, meta)
	w.made = append(w.made, file) // Also if Commit failed: the object may be there.
	if err != nil {
		return fmt.Errorf("output %s: %w", f.name, err)
	}
	return w.verify(&file, f.digest)
}

func (w *task) file(f *output, t target, meta block.Meta) manifest.File {
	return manifest.File{
		ID: f.id, Tenant: w.job.Tenant, Kind: t.kind, Day: t.unit.Day, Days: t.unit.Days,
		Partition: t.partition, Level: t.level, Name: f.name,
		Size: meta.Size, SHA256: meta.SHA256, Tail: meta.Size - meta.Tail, TailCRC: meta.TailCRC,
		Rows: meta.Rows, Series: meta.Series, MinT: meta.MinT, MaxT: meta.MaxT,
		MinName: meta.MinName, MaxName: meta.MaxName,
		Seq: t.seq, Clean: t.clean, SamplesDropped: t.samplesDropped,
		Writer: w.x.opts.Node, Created: cmp.Or(t.created, w.x.opts.Now().UnixMilli()), FieldSet: f.fieldSet,
	}
}
