package worker_test

import (
	"fmt"
	"testing"

	"herringbone/sql/duck"
	"herringbone/sql/worker"
	"herringbone/storage/series"
)

// The batches that were read ahead and the dictionary of the ENUM must not be overwritten.
func TestNextInPlace(t *testing.T) {
	const count = 40_000
	statement := fmt.Sprintf(`SELECT (['a', 'b', 'c'])[i %% 3 + 1]::ENUM('a', 'b', 'c'), repeat('x', 50) || i FROM range(%d) r(i) ORDER BY i`, count)
	session := take(t, newPool(t, options(t)), series.DefaultTenant)
	for _, buffer := range []bool{false, true} {
		rows, err := session.Query(t.Context(), statement, duck.Params{}, worker.QueryOptions{Buffer: buffer})
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		for rows.NextInPlace() {
			b := rows.Batch()
			for i := range int(b.NumRows()) {
				if letter, text := b.Column(0).ValueStr(i), b.Column(1).ValueStr(i); letter != "abc"[n%3:][:1] || text[50:] != fmt.Sprint(n) {
					t.Fatalf("row %d is %q, %q", n, letter, text)
				}
				n++
			}
		}
		if err := rows.Err(); err != nil || n != count {
			t.Errorf("%d rows: %v", n, err)
		}
		rows.Close()
	}
}
