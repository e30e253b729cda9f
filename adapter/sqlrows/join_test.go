package sqlrows

import (
	"fmt"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql"
)

// A join passes the range of its keys to the scan, which then skips files. The position of a file in the scan decides which of
// two writes wins, so it must not change when earlier files are skipped.
func TestJoinReturnsTheLastWrite(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	write := func(metric string, value float64, hosts ...string) {
		for _, host := range hosts {
			for i := range int64(10) {
				r.write(point{labels.FromStrings("__name__", metric, "host", host), start + i*1000, value})
			}
		}
	}
	for i, hosts := range [][]string{{"a"}, {"a", "b"}, {"b", "c"}, {"c"}, {"a"}} {
		write("m", float64(i), hosts...)
		r.flush()
	}
	write("m", 5, "c")
	for host, last := range map[string]int{"a": 4, "b": 2, "c": 5} {
		write("only_"+host, 1, host)
		for _, from := range []string{"m JOIN only_%s USING (host, time)", "m WHERE host IN (SELECT max(host) FROM only_%s)"} {
			text := "SELECT m.value, count(*) FROM " + fmt.Sprintf(from, host) + " GROUP BY ALL"
			got, want := r.mustAsk(sql.Request{SQL: text, Scan: true}), []string{fmt.Sprint(last, "|10")}
			if !slices.Equal(got, want) {
				t.Errorf("%s: got %v, want %v", text, got, want)
			}
		}
	}
}
