package encoding

import (
	"github.com/prometheus/prometheus/model/labels"
)

// labelPageRows is how many rows share a page of a label column. Such pages are
// a few runs a series, so they may be far longer than pages of samples.
const labelPageRows = 1 << 17

// LabelColumn writes one label (or __name__): its value is constant over a
// series, so the work is by series and not by row.
type LabelColumn struct {
	Chunk
	rows    int64 // Of the row group so far, in pages or not.
	inPage  int   // Rows of the page being filled.
	present []Run // 1 where there is a value.
	codes   []Run
	bounds  stringBounds
	body    []byte
}

// NewLabelColumn makes the column of one label.
func NewLabelColumn(l Leaf) *LabelColumn {
	return &LabelColumn{Chunk: Chunk{Leaf: l, dictionary: newDictionary()}}
}

// Add adds n rows of value. Rows of the row group before first that were not
// added yet are null.
func (c *LabelColumn) Add(p *Press, first int64, value string, n int) error {
	if err := c.fill(p, first); err != nil {
		return err
	}
	code := c.dictionary.code(value)
	return c.split(p, n, func(n int) {
		c.present = AddRun(c.present, 1, n)
		c.codes = AddRun(c.codes, code, n)
		c.bounds.add(value)
	})
}

// fill adds nulls up to row end of the row group.
func (c *LabelColumn) fill(p *Press, end int64) error {
	return c.split(p, int(end-c.rows), func(n int) {
		c.present = AddRun(c.present, 0, n)
		c.bounds.nulls += int64(n)
	})
}

// split cuts n rows at the ends of pages.
func (c *LabelColumn) split(p *Press, n int, add func(n int)) error {
	for n > 0 {
		take := min(n, labelPageRows-c.inPage)
		add(take)
		n -= take
		c.inPage += take
		c.rows += int64(take)
		if c.inPage == labelPageRows {
			if err := c.flush(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// flush ends the page.
func (c *LabelColumn) flush(p *Press) error {
	if c.inPage == 0 {
		return nil
	}
	c.body = c.body[:0]
	if c.Optional {
		c.body = AppendLevels(c.body, c.present)
	}
	if len(c.codes) > 0 {
		c.body = appendIndexes(c.body, c.codes, len(c.dictionary.codes))
	}
	err := c.AddPage(p, c.body, c.inPage, c.inPage, c.bounds.take())
	c.present, c.codes, c.inPage = c.present[:0], c.codes[:0], 0
	return err
}

// Finish completes the chunk of a row group of the given number of rows.
func (c *LabelColumn) Finish(p *Press, rows int64) error {
	if err := c.fill(p, rows); err != nil {
		return err
	}
	if err := c.flush(p); err != nil {
		return err
	}
	c.rows = 0
	return c.addDictionary(p)
}

// stringBounds collects the bounds of a page of strings.
type stringBounds struct {
	min, max string
	any      bool
	nulls    int64
}

func (b *stringBounds) add(value string) {
	if !b.any {
		b.min, b.max, b.any = value, value, true
		return
	}
	b.min, b.max = min(b.min, value), max(b.max, value)
}

// take returns the bounds and begins anew.
func (b *stringBounds) take() Bounds {
	out := Bounds{Nulls: b.nulls, empty: !b.any}
	if b.any {
		out.Min, out.Max = append([]byte{}, b.min...), append([]byte{}, b.max...)
	}
	*b = stringBounds{}
	return out
}

// mapPageEntries bounds a page of the map column, which costs a few bytes a row
// before compression where a series has more than one entry.
const mapPageEntries = 1 << 16

// MapColumn writes __labels__, the labels without a column of their own, as the
// two Parquet columns of keys and values.
type MapColumn struct {
	Key, Value Chunk
	rows       int // Of the page being filled.
	entries    int // Including the empty maps.
	repeated   []Run
	defined    []Run
	keys       []Run
	values     []Run
	body       []byte
	nulls      int64
}

// NewMapColumn makes the column of the rarer labels.
func NewMapColumn(name string) *MapColumn {
	return &MapColumn{
		Key:   Chunk{Leaf: StringLeaf(false, name, "key_value", "key"), dictionary: newDictionary()},
		Value: Chunk{Leaf: StringLeaf(false, name, "key_value", "value"), dictionary: newDictionary()},
	}
}

// Add adds n rows whose map has these entries.
func (c *MapColumn) Add(p *Press, entries []labels.Label, n int) error {
	each := max(1, len(entries))
	for n > 0 {
		take := min(n, labelPageRows-c.rows, max(1, (mapPageEntries-c.entries)/each))
		if len(entries) == 0 {
			take = min(n, labelPageRows-c.rows)
		}
		c.addRows(entries, take)
		n -= take
		c.rows += take
		if c.rows == labelPageRows || c.entries >= mapPageEntries {
			if err := c.flush(p); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *MapColumn) addRows(entries []labels.Label, n int) {
	if len(entries) == 0 {
		c.repeated = AddRun(c.repeated, 0, n)
		c.defined = AddRun(c.defined, 0, n)
		c.nulls += int64(n)
		return
	}
	c.entries += n * len(entries)
	c.defined = AddRun(c.defined, 1, n*len(entries))
	if len(entries) == 1 {
		c.repeated = AddRun(c.repeated, 0, n)
		c.keys = AddRun(c.keys, c.Key.dictionary.code(entries[0].Name), n)
		c.values = AddRun(c.values, c.Value.dictionary.code(entries[0].Value), n)
		return
	}
	for range n {
		c.repeated = AddRun(c.repeated, 0, 1)
		c.repeated = AddRun(c.repeated, 1, len(entries)-1)
		for _, e := range entries {
			c.keys = AddRun(c.keys, c.Key.dictionary.code(e.Name), 1)
			c.values = AddRun(c.values, c.Value.dictionary.code(e.Value), 1)
		}
	}
}

// flush ends the page of both columns.
func (c *MapColumn) flush(p *Press) error {
	if c.rows == 0 {
		return nil
	}
	if err := c.flushOne(p, &c.Key, c.keys); err != nil {
		return err
	}
	if err := c.flushOne(p, &c.Value, c.values); err != nil {
		return err
	}
	c.repeated, c.defined = c.repeated[:0], c.defined[:0]
	c.keys, c.values = c.keys[:0], c.values[:0]
	c.rows, c.entries, c.nulls = 0, 0, 0
	return nil
}

func (c *MapColumn) flushOne(p *Press, to *Chunk, codes []Run) error {
	c.body = AppendLevels(c.body[:0], c.repeated)
	c.body = AppendLevels(c.body, c.defined)
	if len(codes) > 0 {
		c.body = appendIndexes(c.body, codes, len(to.dictionary.codes))
	}
	entries := c.entries + int(c.nulls)
	return to.AddPage(p, c.body, c.rows, entries, Bounds{Nulls: c.nulls, empty: len(codes) == 0})
}

// Finish completes the chunks of a row group.
func (c *MapColumn) Finish(p *Press) error {
	if err := c.flush(p); err != nil {
		return err
	}
	if err := c.Key.addDictionary(p); err != nil {
		return err
	}
	return c.Value.addDictionary(p)
}

// dictionary is the distinct values of a column of strings.
type dictionary struct {
	codes map[string]uint32
	plain []byte // The values in PLAIN encoding.

	// The result of the previous call of code, if codes is not empty. Consecutive series often have the same value.
	last     string
	lastCode uint32
}

func newDictionary() *dictionary { return &dictionary{codes: map[string]uint32{}} }

func (d *dictionary) code(value string) uint32 {
	if len(d.codes) > 0 && value == d.last {
		return d.lastCode
	}
	code, ok := d.codes[value]
	if !ok {
		code = uint32(len(d.codes))
		d.codes[value] = code
		d.plain = appendByteArray(d.plain, value)
	}
	d.last, d.lastCode = value, code
	return code
}

func (d *dictionary) reset() {
	clear(d.codes)
	d.plain = d.plain[:0]
}

func appendByteArray[S string | []byte](b []byte, value S) []byte {
	n := len(value)
	return append(append(b, byte(n), byte(n>>8), byte(n>>16), byte(n>>24)), value...)
}
