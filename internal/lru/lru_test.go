package lru

import "testing"

func TestCache(t *testing.T) {
	type cache = Cache[string, string]
	// Each case starts with a, b and c, of 10 bytes each, added in that order.
	for _, tc := range []struct {
		name      string
		change    func(c *cache)
		want      string // The values, least recently used first.
		wantBytes int64
	}{
		{"Get counts as a use", func(c *cache) { c.Get("a") }, "BCA", 30},
		{"Peek does not count as a use", func(c *cache) { c.Peek("a") }, "ABC", 30},
		{"Put replaces the value and its size", func(c *cache) { c.Put("a", "A", 1) }, "BCA", 21},
		{"Grow keeps the order", func(c *cache) { c.Grow("a", 5); c.Grow("b", -2) }, "ABC", 33},
		{"Remove frees the grown size", func(c *cache) { c.Grow("b", 5); c.Remove("b") }, "AC", 20},
		{"missing keys change nothing", func(c *cache) { c.Get("x"); c.Grow("x", 5); c.Remove("x") }, "ABC", 30},
		{"RemoveFunc removes every match", func(c *cache) { c.RemoveFunc(func(k string) bool { return k != "b" }) }, "B", 10},
		{"Evict keeps what fits exactly", func(c *cache) { c.Evict(30) }, "ABC", 30},
		{"Evict removes the oldest first", func(c *cache) { c.Get("a"); c.Evict(19) }, "A", 10},
		{"Evict can empty the cache", func(c *cache) { c.Evict(-1) }, "", 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var c cache
			keyOf := map[string]string{"A": "a", "B": "b", "C": "c"}
			for _, value := range []string{"A", "B", "C"} {
				c.Put(keyOf[value], value, 10)
			}
			tc.change(&c)
			bytes, got := c.Bytes(), ""
			for oldest := range c.OldestFirst() {
				key := keyOf[oldest]
				got += c.Peek(key)
				c.Remove(key)
				if value := c.Get(key); value != "" {
					t.Errorf("%s is %q after its removal", key, value)
				}
			}
			if got != tc.want || bytes != tc.wantBytes {
				t.Errorf("the cache holds %q in %d bytes, want %q in %d", got, bytes, tc.want, tc.wantBytes)
			}
			if c.Bytes() != 0 {
				t.Errorf("the empty cache counts %d bytes", c.Bytes())
			}
		})
	}
}
