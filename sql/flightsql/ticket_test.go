package flightsql

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"herringbone/storage/series"
)

// FuzzTicket checks that a ticket is either the client's error, or survives being encoded again.
func FuzzTicket(f *testing.F) {
	f.Add([]byte(`{"database":"a","sql_query":"SELECT $x","query_type":"sql","params":{"x":1.5}}`))
	f.Add([]byte(`{"sql_query":"SELECT $1","bound":{"named":{"1":{"type":"time","text":"17"}}}}`))
	f.Add([]byte(`{"bound":{"positional":[{"type":"int","text":"x"}]}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := decodeTicket(text)
		if err != nil {
			if !errors.Is(err, series.ErrInvalid) {
				t.Fatalf("not the client's error: %v", err)
			}
			return
		}
		first, err1 := encodeTicket(r)
		r, err2 := decodeTicket(first)
		second, err3 := encodeTicket(r)
		if err := errors.Join(err1, err2, err3); err != nil || !bytes.Equal(first, second) || !r.ReadOnly {
			t.Fatalf("%s became %s, %v", first, second, err)
		}
	})
}

func TestParametersAreCountedBeforeTheyAreDecoded(t *testing.T) {
	for _, text := range []string{
		`{"params":[` + strings.Repeat("0,", 500_000) + `0]}`,
		`{"bound":{"positional":[` + strings.Repeat("{},", 300_000) + `{}]}}`,
	} {
		var err error
		if n := testing.AllocsPerRun(1, func() { _, err = decodeTicket([]byte(text)) }); n > 10 || !errors.Is(err, errTooManyParams) {
			t.Errorf("%.30s: got %v after %v allocations", text, err, n)
		}
	}
	if _, err := decodeTicket([]byte(`{"sql_query":"\"` + strings.Repeat(",", 100_000) + `"}`)); err != nil {
		t.Errorf("commas in a string: %v", err)
	}
}
