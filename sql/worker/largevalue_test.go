package worker_test

import (
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"

	"herringbone/sql/duck"
	"herringbone/sql/worker"
)

// One value may be made of all rows. What then does not fit into an answer, or into
// memory, is an error that says so and names the setting, and no end of the process.
func TestValuesThatAreTooLarge(t *testing.T) {
	for _, tt := range []struct {
		sql    string
		memory int64 // The first has to fit, also with the race detector in the process.
		class  duck.Class
		text   string
	}{
		{"SELECT list(range) FROM range(9000000)", 2 << 30, duck.OutOfRange, "exceeds the limit of 64 MiB"},
		{"SELECT string_agg(repeat('x', 1000), ',') FROM range(140000)", 512 << 20, duck.OutOfMemory, "sql.max_memory"},
		{"SELECT repeat('x', 600000000)", 512 << 20, duck.OutOfMemory, "sql.max_memory"},
	} {
		o := options(t)
		o.MemoryBytes = tt.memory
		s := take(t, newPool(t, o), acme)
		_, err := rows(t.Context(), s, tt.sql)
		wantClass(t, tt.sql, err, tt.class)
		if err == nil || !strings.Contains(err.Error(), tt.text) {
			t.Errorf("%s: %v does not say %q", tt.sql, err, tt.text)
		}
		s.Close()
	}
}

// Rows that are large together, and not alone, pass.
func TestLargeRowsPassOneByOne(t *testing.T) {
	p := newPool(t, options(t))
	s := take(t, p, acme)
	defer s.Close()
	lengths, err := lengthsOf(t, s, "SELECT repeat('x', CASE WHEN range IN (700, 701) THEN 35000000 ELSE 1 END) AS a FROM range(2000)")
	if err != nil || len(lengths) != 2000 || lengths[700] != 35_000_000 || lengths[701] != 35_000_000 || lengths[702] != 1 {
		t.Errorf("%d rows, %v", len(lengths), err)
	}
}

func lengthsOf(t *testing.T, s *worker.Session, sql string) (lengths []int, err error) {
	t.Helper()
	res, err := s.Query(t.Context(), sql, duck.Params{}, worker.QueryOptions{})
	if err != nil {
		return nil, err
	}
	defer res.Close()
	for res.Next() {
		column := res.Batch().Column(0).(*array.String)
		for i := range column.Len() {
			lengths = append(lengths, len(column.Value(i)))
		}
	}
	return lengths, res.Err()
}
