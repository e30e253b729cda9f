package block

import (
	"fmt"
	"io"
	"unsafe"

	"github.com/parquet-go/parquet-go"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// exemplarRow is the schema of an exemplar file.
type exemplarRow struct {
	Name     string            `parquet:"__name__,dict,zstd"`
	Labels   map[string]string `parquet:"__labels__" parquet-key:",dict,zstd" parquet-value:",dict,zstd"`
	Time     int64             `parquet:"time,delta,zstd,timestamp(millisecond:utc)"`
	Value    float64           `parquet:"value,zstd"`
	Exemplar map[string]string `parquet:"exemplar_labels" parquet-key:",dict,zstd" parquet-value:",zstd"`
}

// The leaf columns of exemplarRow. Those before exemplarTime identify the series.
const (
	exemplarName = iota
	exemplarSeriesKeys
	exemplarSeriesValues
	exemplarTime
	exemplarValue
	exemplarKeys
	exemplarValues
	exemplarColumns
)

// A row group is what the writer holds in memory, and what a query can skip. It ends at either of these limits.
const (
	exemplarGroupRows  = 16 << 10
	exemplarGroupBytes = 4 << 20
)

// exemplarBatchRows is the number of rows that the Parquet writer gets at once. It ends pages only between batches.
const exemplarBatchRows = 16

// ExemplarWriter writes a file of exemplars: a plain Parquet file without a series index. Its memory does not depend on the
// size of the file, except for the footer.
type ExemplarWriter struct {
	out       *output
	checksums *checksumWriter
	rows      *parquet.GenericWriter[exemplarRow]
	meta      Meta

	last   labels.Labels
	series parquet.Row // The columns of last.
	batch  [exemplarBatchRows]parquet.Row

	groupRows, groupBytes int
}

// NewExemplarWriter starts a file. It uses only Sequence, CatalogVersion and Flushed of o.
func NewExemplarWriter(w io.Writer, o Options) *ExemplarWriter {
	options := []parquet.WriterOption{
		parquet.CreatedBy("herringbone", "1.0.0", "1"),
		parquet.KeyValueMetadata("herringbone.format", fmt.Sprint(indexVersion)),
	}
	if o.Sequence > 0 {
		options = append(options, parquet.KeyValueMetadata("herringbone.sequence", fmt.Sprint(o.Sequence)))
	}
	if o.Flushed {
		options = append(options, parquet.KeyValueMetadata("herringbone.catalog_version", fmt.Sprint(o.CatalogVersion)))
	}
	x := &ExemplarWriter{out: newOutput(w)}
	x.checksums = &checksumWriter{to: x.out}
	x.rows = parquet.NewGenericWriter[exemplarRow](x.checksums, options...)
	return x
}

// Append adds exemplars of a series. Series come in the order of series.Compare, and one may continue over several calls. An
// error that wraps series.ErrInvalid says that they did not.
func (w *ExemplarWriter) Append(s series.ExemplarSeries) error {
	if len(s.Exemplars) == 0 {
		return nil
	}
	isNew := w.meta.Rows == 0 || !labels.Equal(w.last, s.Labels)
	if isNew {
		if w.meta.Rows > 0 && series.Compare(w.last, s.Labels) > 0 {
			return series.Errorf(series.ErrInvalid, "series %v is out of order after %v", s.Labels, w.last)
		}
		w.last = s.Labels
		w.series = append(w.series[:0], textValue(s.Labels.Get(labels.MetricName)).Level(0, 0, exemplarName))
		w.series = appendMap(w.series, s.Labels.DropReserved(isMetricName), exemplarSeriesKeys)
		w.groupBytes += int(s.Labels.ByteSize())
	}
	for rest := s.Exemplars; len(rest) > 0; {
		n := min(len(rest), exemplarBatchRows)
		if err := w.write(rest[:n]); err != nil {
			return fmt.Errorf("write exemplars for %v: %w", s.Labels, err)
		}
		rest = rest[n:]
	}
	w.meta.addExemplars(s, isNew)
	return nil
}

func isMetricName(name string) bool { return name == labels.MetricName }

func (w *ExemplarWriter) write(list []series.Exemplar) error {
	for i, e := range list {
		row := append(w.batch[i][:0], w.series...)
		row = append(row, parquet.Int64Value(e.T).Level(0, 0, exemplarTime), parquet.DoubleValue(e.V).Level(0, 0, exemplarValue))
		w.batch[i] = appendMap(row, e.Labels, exemplarKeys)
		w.groupBytes += int(e.Labels.ByteSize())
	}
	if _, err := w.rows.WriteRows(w.batch[:len(list)]); err != nil {
		return err
	}
	w.groupRows += len(list)
	if w.groupRows < exemplarGroupRows && w.groupBytes < exemplarGroupBytes {
		return nil
	}
	w.groupRows, w.groupBytes = 0, 0
	return w.rows.Flush()
}

// appendMap appends the values of a map's two columns: first its keys, and then its values.
func appendMap(row parquet.Row, ls labels.Labels, keyColumn int) parquet.Row {
	if ls.IsEmpty() {
		return append(row, parquet.NullValue().Level(0, 0, keyColumn), parquet.NullValue().Level(0, 0, keyColumn+1))
	}
	repetition := 0
	ls.Range(func(l labels.Label) {
		row, repetition = append(row, textValue(l.Name).Level(repetition, 1, keyColumn)), 1
	})
	repetition = 0
	ls.Range(func(l labels.Label) {
		row, repetition = append(row, textValue(l.Value).Level(repetition, 1, keyColumn+1)), 1
	})
	return row
}

// textValue does not copy s. The Parquet writer only reads it.
func textValue(s string) parquet.Value {
	return parquet.ByteArrayValue(unsafe.Slice(unsafe.StringData(s), len(s)))
}

// addExemplars counts exemplars, of which there is at least one.
func (m *Meta) addExemplars(s series.ExemplarSeries, isNewSeries bool) {
	m.MaxName = s.Labels.Get(labels.MetricName)
	if m.Rows == 0 {
		m.MinT, m.MaxT, m.MinName = s.Exemplars[0].T, s.Exemplars[0].T, m.MaxName
	}
	for _, e := range s.Exemplars {
		m.MinT, m.MaxT = min(m.MinT, e.T), max(m.MaxT, e.T)
	}
	m.Rows += int64(len(s.Exemplars))
	if isNewSeries {
		m.Series++
	}
}

// Size returns the number of bytes that are already written. The file will be at least that large.
func (w *ExemplarWriter) Size() int64 { return w.out.size }

// Close completes the file. The tail of the Meta is the whole file.
func (w *ExemplarWriter) Close() (Meta, error) {
	if err := w.rows.Flush(); err != nil {
		return Meta{}, fmt.Errorf("write exemplars: %w", err)
	}
	w.rows.SetKeyValueMetadata(checksumsKey, w.checksums.sums.String())
	if err := w.rows.Close(); err != nil {
		return Meta{}, fmt.Errorf("write exemplar file footer: %w", err)
	}
	if err := w.out.buf.Flush(); err != nil {
		return Meta{}, fmt.Errorf("write exemplar file footer: %w", err)
	}
	w.meta.Size, w.meta.TailCRC = w.out.size, w.out.tail
	w.out.sum.Sum(w.meta.SHA256[:0])
	return w.meta, nil
}

// WriteExemplars writes a whole file with an ExemplarWriter.
func WriteExemplars(w io.Writer, all []series.ExemplarSeries, o Options) (Meta, error) {
	x := NewExemplarWriter(w, o)
	for _, s := range all {
		if err := x.Append(s); err != nil {
			return Meta{}, err
		}
	}
	return x.Close()
}
