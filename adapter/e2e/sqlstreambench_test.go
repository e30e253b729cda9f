package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/prometheus/prometheus/model/labels"
	"google.golang.org/grpc/credentials/insecure"

	"herringbone/bench/workload"
	"herringbone/storage/storagetest"
)

const (
	streamedSeries  = 1000
	streamedSamples = 10_000
	streamedRows    = streamedSeries * streamedSamples
	streamedQuery   = "SELECT time, value, host FROM m"
)

// BenchmarkSQLStreaming reads 10 million rows over each protocol, and the same rows from PostgreSQL. CPU time is the
// server's, including its SQL workers. Run it with -benchtime 1x.
func BenchmarkSQLStreaming(b *testing.B) {
	n := newClientNode(b, "", "sql: {timeout: 10m, max_rows: 0, max_bytes: 0B}\ncompaction: {enabled: false}")
	n.startReady()
	for first := 0; first < streamedSeries; first += 10 {
		list := make([]sent, 10)
		for i := range list {
			list[i].labels = labels.FromStrings("__name__", "m", "host", fmt.Sprint("host-", first+i))
			for k := range streamedSamples {
				list[i].points = append(list[i].points, floatPoint(firstSample.UnixMilli()+int64(k)*1000, float64(first+i+k)/8))
			}
		}
		n.mustSend(protocolOne, list)
	}
	n.flush()
	for _, client := range []struct {
		name string
		read func(*testing.B) int64
	}{
		{"pgwire-text", func(b *testing.B) int64 { return countPgRows(b, connectPgx(b, n.dsn("", "")).PgConn(), 0) }},
		{"pgwire-binary", func(b *testing.B) int64 { return countPgRows(b, connectPgx(b, n.dsn("", "")).PgConn(), 1) }},
		{"flight", func(b *testing.B) int64 { return countFlightRows(b, n) }},
		{"http-arrow", func(b *testing.B) int64 { return countHTTPRows(b, n) }},
	} {
		n.process.stop() // Each protocol starts with the memory of an idle node.
		n.startReady()
		n.mustSQL("SELECT count(*) FROM m")
		b.Run(client.name, func(b *testing.B) {
			before := processMemory(b, n.process.pid()).Resident
			measureStream(b, n.process.pid(), func() int64 { return client.read(b) })
			b.ReportMetric(float64(processMemory(b, n.process.pid()).Peak-before)/1e6, "added-MB")
		})
	}

	c := connectPgx(b, storagetest.StartPostgres(b).Database())
	_, err := c.Exec(b.Context(), fmt.Sprintf(`CREATE UNLOGGED TABLE m AS
		SELECT to_timestamp(%d + k) AS time, (s + k)::float8 / 8 AS value, 'host-' || s AS host FROM generate_series(0, %d) s, generate_series(0, %d) k;
		SET TIME ZONE 'UTC'; SELECT count(*) FROM m`, firstSample.Unix(), streamedSeries-1, streamedSamples-1))
	if err != nil {
		b.Fatal(err)
	}
	for format, name := range []string{"postgresql-text", "postgresql-binary"} {
		b.Run(name, func(b *testing.B) {
			measureStream(b, int(c.PgConn().PID()), func() int64 { return countPgRows(b, c.PgConn(), int16(format)) })
		})
	}
}

func measureStream(b *testing.B, pid int, read func() int64) {
	var c workload.Cost
	for range b.N {
		var rows int64
		if err := c.Measure(workload.CPUTimeWithChildren, pid, func() error { rows = read(); return nil }); err != nil || rows != streamedRows {
			b.Fatalf("got %d rows, error %v", rows, err)
		}
	}
	b.ReportMetric(float64(b.N)*streamedRows/c.Wall.Seconds(), "rows/s")
	b.ReportMetric(float64(b.N)*streamedRows/c.CPU.Seconds(), "rows/cpu-s")
}

func processMemory(b *testing.B, pid int) workload.Memory {
	m, err := workload.ReadMemory(pid)
	if err != nil {
		b.Fatal(err)
	}
	return m
}

func countPgRows(b *testing.B, c *pgconn.PgConn, format int16) (rows int64) {
	r := c.ExecParams(b.Context(), streamedQuery, nil, nil, nil, []int16{format})
	for r.NextRow() {
		rows++
	}
	if _, err := r.Close(); err != nil {
		b.Fatal(err)
	}
	return rows
}

func countFlightRows(b *testing.B, n *clientNode) int64 {
	r, err := connectFlight(b, n, insecure.NewCredentials()).DoGet(b.Context(), &flight.Ticket{Ticket: fmt.Appendf(nil, `{"sql_query":%q}`, streamedQuery)})
	if err != nil {
		b.Fatal(err)
	}
	return countArrowRows(b, r)
}

func countHTTPRows(b *testing.B, n *clientNode) int64 {
	client := &http.Client{Transport: &http.Transport{DisableCompression: true, DisableKeepAlives: true}}
	response, err := client.Get(n.url("/api/v1/sql?format=arrow&query=" + url.QueryEscape(streamedQuery)))
	if err != nil {
		b.Fatal(err)
	}
	defer response.Body.Close()
	r, err := ipc.NewReader(response.Body)
	if err != nil {
		b.Fatal(err)
	}
	return countArrowRows(b, r)
}

func countArrowRows(b *testing.B, r array.RecordReader) (rows int64) {
	defer r.Release()
	for r.Next() {
		rows += r.RecordBatch().NumRows()
	}
	if err := r.Err(); err != nil {
		b.Fatal(err)
	}
	return rows
}
