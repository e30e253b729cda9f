package transfer

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/storage/remote"

	"herringbone/storage/series"
)

func TestMessagesEndBetweenSeries(t *testing.T) {
	t.Parallel()
	const sampleBytes = 18 // Encoded, with a timestamp of this century.
	for _, c := range []struct {
		name    string
		lengths []int
		want    [][]int // The lengths of the series in each request.
	}{
		{"a full message takes the rest of its series", []int{40_000, 40_000, 10}, [][]int{{40_000, 40_000}, {10}}},
		{"only a very long series is split", []int{maxSeriesBytes/sampleBytes + 11}, [][]int{{maxSeriesBytes/sampleBytes + 1}, {10}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			requests := make(chan []int, 16)
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				request, err := remote.DecodeWriteV2Request(r.Body)
				if err != nil {
					t.Error(err)
					return
				}
				var lengths []int
				for _, s := range request.Timeseries {
					lengths = append(lengths, len(s.Samples))
				}
				requests <- lengths
				w.Header().Set("X-Prometheus-Remote-Write-Samples-Written", "0")
				w.Header().Set("X-Prometheus-Remote-Write-Histograms-Written", "0")
			}))
			defer server.Close()
			node, err := NewNode(server.URL, server.Client())
			if err != nil {
				t.Fatal(err)
			}
			w, m := &Writer{Node: node}, newMessage()
			for i, n := range c.lengths {
				samples := make([]series.Sample, n)
				for k := range samples {
					samples[k].T = from + int64(k)
				}
				if err := w.series(t.Context(), m, labels.FromStrings("__name__", "m", "n", strconv.Itoa(i)), new(storedIterator).over(samples, nil)); err != nil {
					t.Fatal(err)
				}
			}
			if err := w.flush(t.Context(), m); err != nil {
				t.Fatal(err)
			}
			close(requests)
			var got [][]int
			for lengths := range requests {
				got = append(got, lengths)
			}
			if !slices.EqualFunc(got, c.want, slices.Equal) {
				t.Errorf("the requests have series of %v samples, want %v", got, c.want)
			}
		})
	}
}
