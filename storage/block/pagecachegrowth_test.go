package block

import "testing"

// The cache stays small for pages that are read once, and grows to hold pages that are read repeatedly.
func TestCacheGrowsWithReuse(t *testing.T) {
	const pageBytes, pages = 1 << 20, 3 * initialCacheBytes >> 20
	c := NewCache(2 * pages * pageBytes)
	scan := func(file string) (misses int) {
		for g := range pages {
			e, err := c.take(cacheKey{file: file, group: g}, func(d *decoded) error {
				misses++
				d.body = resize(d.body, pageBytes)
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			c.give(e)
		}
		return misses
	}
	for _, file := range []string{"a", "b", "c"} {
		scan(file)
	}
	if got := c.Stats().Bytes; got > initialCacheBytes {
		t.Errorf("pages that were read once use %d bytes", got)
	}
	scan("c")
	scan("c")
	if misses := scan("c"); misses > 0 {
		t.Errorf("the fourth scan of a file has %d misses", misses)
	}
}

// Pages of which only a few series are read neither grow the cache nor evict pages that were read in full.
func TestPartialReadsDoNotGrowCache(t *testing.T) {
	const pageBytes, pages = 1 << 20, 3 * partialCacheBytes >> 20
	c := NewCache(1 << 30)
	read := func(key cacheKey) (missed bool) {
		e, err := c.take(key, func(d *decoded) error {
			missed, d.body = true, resize(d.body, pageBytes)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		c.give(e)
		return missed
	}
	read(cacheKey{file: "wide"})
	for i := range 3 * pages {
		read(cacheKey{file: "narrow", group: i % pages, partial: true})
	}
	if got := c.Stats().Bytes; got > partialCacheBytes+pageBytes {
		t.Errorf("the cache has grown to %d bytes", got)
	}
	if read(cacheKey{file: "wide", partial: true}) {
		t.Error("a partial read did not find the page that was read in full")
	}
}
