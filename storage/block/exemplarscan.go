package block

import (
	"context"
	"errors"
	"slices"
	"unsafe"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/bucket"
	"herringbone/storage/series"
)

// exemplarPartBytes is the size at which a scan cuts a long series.
const exemplarPartBytes = 64 << 10

// exemplarWindow is the number of row groups that a scan fetches together from an object store.
const exemplarWindow = 16

// ExemplarScan reads the selected exemplars of a file, a series at a time, in the order of series.Compare. A long series comes
// in several consecutive parts, so the memory of a scan depends neither on the file nor on a series. It reserves that memory
// from the context's query. It is used by one goroutine, which closes it.
type ExemplarScan struct {
	ctx     context.Context
	file    *Exemplars
	query   ExemplarQuery
	groups  []exemplarGroup // Those that are still to be read.
	started bool
	fetched int    // How many of groups are in the local cache.
	release func() // Of the memory for the columns.

	columns  [exemplarColumns]exemplarColumn
	row, end int64 // In the current row group.

	// The series of the last row that was read, as positions in the dictionaries and, if it is selected, as labels.
	key      [exemplarTime][]int32
	labels   labels.Labels
	selected bool
	// pending is set if the series of row is read, and the rest of that row is not.
	pending bool

	builder labels.ScratchBuilder
	part    series.ExemplarSeries
	err     error
}

// Scan starts to read what q selects.
func (x *Exemplars) Scan(ctx context.Context, q ExemplarQuery) *ExemplarScan {
	s := &ExemplarScan{ctx: ctx, file: x, query: q, groups: x.groups(&q), release: func() {}}
	for i := range s.columns {
		s.columns[i].reader = verifiedReader{file: x, sums: x.footer.sums}
	}
	return s
}

// Next reads the next part, and returns false at the end or after an error.
func (s *ExemplarScan) Next() bool {
	s.part.Exemplars = s.part.Exemplars[:0]
	if !s.started {
		s.started = true
		s.err = s.start()
	}
	for s.err == nil && len(s.part.Exemplars) == 0 {
		switch {
		case s.row < s.end:
			s.err = s.parse(s.readPart)
		case len(s.groups) > 0:
			s.err = s.nextGroup()
		default:
			return false
		}
	}
	return s.err == nil
}

// At returns the current part, which is not empty. The next call of Next reuses the slice, but not the labels in it.
func (s *ExemplarScan) At() series.ExemplarSeries { return s.part }

// Err returns the error that ended the scan.
func (s *ExemplarScan) Err() error { return s.err }

// Close releases the scan's memory.
func (s *ExemplarScan) Close() {
	for i := range s.columns {
		s.columns[i].close()
	}
	s.release()
	s.release = func() {}
}

// parse calls fn, which decodes pages. Unless a read has failed, its error means that the file is malformed.
func (s *ExemplarScan) parse(fn func() error) error {
	err := func() (err error) {
		defer recoverAsError(&err)
		return fn()
	}()
	if err == nil {
		return s.ctx.Err()
	}
	for i := range s.columns {
		if failed := s.columns[i].reader.err; failed != nil {
			return failed
		}
	}
	return s.file.corrupt(err)
}

// start reserves memory, and leaves out the row groups whose dictionaries lack a label value that the query needs.
func (s *ExemplarScan) start() error {
	var memory int64
	var dictionaries []bucket.Range
	for i := range s.groups {
		memory = max(memory, s.groups[i].memory())
		if s.groups[i].needsDictionary() {
			dictionaries = append(dictionaries, s.groups[i].dictionaryRange())
		}
	}
	if err := s.file.file.fetch(s.ctx, dictionaries...); err != nil {
		return err
	}
	release, err := reserve(s.ctx, memory)
	if err != nil {
		return err
	}
	s.release = release
	values, left := &s.columns[exemplarSeriesValues], s.groups[:0]
	for _, g := range s.groups {
		if g.needsDictionary() {
			values.open(g.chunk(exemplarSeriesValues))
			if err := s.parse(values.readDictionary); err != nil {
				return err
			}
			if !g.mayMatch(values.dictionary) {
				continue
			}
		}
		left = append(left, g)
	}
	s.groups = left
	return nil
}

func (s *ExemplarScan) nextGroup() error {
	if s.fetched == 0 {
		if err := s.fetchWindow(); err != nil {
			return err
		}
	}
	g := s.groups[0]
	s.groups, s.fetched = s.groups[1:], s.fetched-1
	for i := range s.columns {
		s.columns[i].open(g.chunk(i))
	}
	s.row, s.end = 0, g.meta.NumRows
	s.key[exemplarName] = s.key[exemplarName][:0] // No row has this key. The old one referred to other dictionaries.
	return nil
}

func (s *ExemplarScan) fetchWindow() error {
	columns := exemplarColumns
	if s.query.TimesOnly {
		columns = exemplarTime + 1
	}
	s.fetched = min(len(s.groups), exemplarWindow)
	ranges := make([]bucket.Range, s.fetched)
	for i := range ranges {
		ranges[i] = s.groups[i].columnsRange(columns)
	}
	return s.file.file.fetch(s.ctx, ranges...)
}

// readPart reads rows of the current row group until it has a part that is full, or whose series has ended.
func (s *ExemplarScan) readPart() error {
	for bytes := int64(0); s.row < s.end && bytes < exemplarPartBytes; s.row++ {
		if !s.pending {
			isNew, err := s.readSeries()
			if err != nil {
				return err
			}
			if isNew && len(s.part.Exemplars) > 0 {
				s.pending = true
				return nil
			}
		}
		s.pending = false
		if !s.selected {
			continue
		}
		e, selected, err := s.readExemplar()
		if err != nil {
			return err
		}
		if selected {
			s.part.Labels, s.part.Exemplars = s.labels, append(s.part.Exemplars, e)
			bytes += e.SizeBytes()
		}
	}
	return nil
}

var errUnevenMap = errors.New("a map has different numbers of keys and values")

// readSeries reads the series of the current row. It matches labels only if their indexes differ from the row before, and builds
// them only if they match.
func (s *ExemplarScan) readSeries() (isNew bool, err error) {
	sameIndexes := true
	for i := range s.key {
		indexes, err := s.columns[i].indexes(s.row)
		if err != nil {
			return false, err
		}
		if !slices.Equal(indexes, s.key[i]) {
			s.key[i], sameIndexes = append(s.key[i][:0], indexes...), false
		}
	}
	if sameIndexes {
		return false, nil
	}
	names, keys, values := &s.columns[exemplarName], &s.columns[exemplarSeriesKeys], &s.columns[exemplarSeriesValues]
	if err := errors.Join(names.readDictionary(), keys.readDictionary(), values.readDictionary()); err != nil {
		return false, err
	}
	if len(s.key[exemplarSeriesKeys]) != len(s.key[exemplarSeriesValues]) {
		return false, errUnevenMap
	}
	s.selected = slices.ContainsFunc(s.query.Selectors, s.keyMatches)
	if !s.selected {
		s.labels = labels.EmptyLabels()
		return true, nil
	}
	s.builder.Reset()
	s.builder.Add(labels.MetricName, names.dictionary[s.key[exemplarName][0]])
	for i, key := range s.key[exemplarSeriesKeys] {
		s.builder.Add(keys.dictionary[key], values.dictionary[s.key[exemplarSeriesValues][i]])
	}
	s.builder.Sort()
	ls := s.builder.Labels()
	isNew = !labels.Equal(ls, s.labels) // The entries of a map can be in any order.
	s.labels = ls
	return isNew, nil
}

// keyMatches reports whether the series of s.key satisfies all matchers.
func (s *ExemplarScan) keyMatches(matchers []*labels.Matcher) bool {
	return !slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return !m.Matches(s.keyValue(m.Name)) })
}

// keyValue returns the value of a label in s.key, or "".
func (s *ExemplarScan) keyValue(name string) string {
	if name == labels.MetricName {
		return s.columns[exemplarName].dictionary[s.key[exemplarName][0]]
	}
	for i, key := range s.key[exemplarSeriesKeys] {
		if s.columns[exemplarSeriesKeys].dictionary[key] == name {
			return s.columns[exemplarSeriesValues].dictionary[s.key[exemplarSeriesValues][i]]
		}
	}
	return ""
}

// readExemplar reads the rest of the current row, as far as the query needs it.
func (s *ExemplarScan) readExemplar() (e series.Exemplar, selected bool, err error) {
	times, values := &s.columns[exemplarTime], &s.columns[exemplarValue]
	at, _, err := times.seek(s.row)
	if err != nil {
		return e, false, err
	}
	e.T = times.data.Int64()[at]
	selected = s.query.MinT <= e.T && e.T <= s.query.MaxT
	if !selected || s.query.TimesOnly {
		return e, selected, nil
	}
	if at, _, err = values.seek(s.row); err != nil {
		return e, false, err
	}
	e.V = values.data.Double()[at]
	e.Labels, err = s.readExemplarLabels()
	return e, true, err
}

func (s *ExemplarScan) readExemplarLabels() (labels.Labels, error) {
	keys, values := &s.columns[exemplarKeys], &s.columns[exemplarValues]
	indexes, err := keys.indexes(s.row)
	if err != nil || len(indexes) == 0 {
		return labels.EmptyLabels(), err
	}
	if err := keys.readDictionary(); err != nil {
		return labels.EmptyLabels(), err
	}
	from, to, err := values.seek(s.row)
	if err != nil {
		return labels.EmptyLabels(), err
	}
	if to-from != len(indexes) {
		return labels.EmptyLabels(), errUnevenMap
	}
	text, offsets := values.data.ByteArray()
	s.builder.Reset()
	for i, key := range indexes {
		value := text[offsets[from+i]:offsets[from+i+1]]
		s.builder.Add(keys.dictionary[key], unsafe.String(unsafe.SliceData(value), len(value))) // Labels copies it.
	}
	s.builder.Sort()
	return s.builder.Labels(), nil
}

// Each calls fn with each part of a scan for q.
func (x *Exemplars) Each(ctx context.Context, q ExemplarQuery, fn func(series.ExemplarSeries) error) error {
	s := x.Scan(ctx, q)
	defer s.Close()
	for s.Next() {
		if err := fn(s.At()); err != nil {
			return err
		}
	}
	return s.Err()
}

// Count reads all rows, and returns their number, series, times and metric names.
func (x *Exemplars) Count(ctx context.Context) (m Meta, err error) {
	var last labels.Labels
	err = x.Each(ctx, AllExemplars(), func(s series.ExemplarSeries) error {
		m.addExemplars(s, !labels.Equal(s.Labels, last))
		last = s.Labels
		return nil
	})
	return m, err
}
