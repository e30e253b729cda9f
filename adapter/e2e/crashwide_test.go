package e2e

import (
	"fmt"
	"math"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

const (
	wideBatches = 100
	wideBatch   = 2000 // Series of one request.
)

// wideLedger is which batches of 200,000 new series were acknowledged.
type wideLedger struct {
	next         atomic.Int64
	acknowledged [wideBatches]atomic.Bool
}

func wideSeries(batch, i int) labels.Labels {
	return labels.FromStrings("__name__", "wide", "batch", strconv.Itoa(batch), "id", strconv.Itoa(batch*wideBatch+i))
}

// wideCycle kills a node that is taking 200,000 new series, and verifies them. It says
// how many were acknowledged.
func (c *crashTest) wideCycle() {
	c.t.Helper()
	var l wideLedger
	at := c.began.UnixMilli()
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() { l.send(c.node.server, at) })
	}
	most := int64(1 + c.rng.IntN(tier.Size(10, wideBatches, wideBatches))) // Killed about when so many are on their way.
	await(c.t, fmt.Sprint(most, " batches of new series"), time.Minute, func() error {
		if n := l.next.Load(); n < most && !c.node.process.ended() {
			return fmt.Errorf("%d are", n)
		}
		return nil
	})
	if c.killAfter(time.Duration(c.rng.IntN(20)) * time.Millisecond) {
		c.t.Fatalf("the node ended by itself: %v", c.node.process.err)
	}
	wg.Wait()
	c.node.startReady()
	c.t.Logf("%d of %d new series were acknowledged before the kill", l.verify(c, at)*wideBatch, wideBatches*wideBatch)
	c.check()
}

// send writes the batches that nobody else has taken, until one is not answered.
func (l *wideLedger) send(s *server, at int64) {
	for batch := int(l.next.Add(1)) - 1; batch < wideBatches; batch = int(l.next.Add(1)) - 1 {
		list := make([]sent, wideBatch)
		for i := range list {
			list[i] = sent{labels: wideSeries(batch, i), points: []point{{t: at, bits: math.Float64bits(float64(batch*wideBatch + i))}}}
		}
		body, err := protocolOne.encode(list)
		if err != nil {
			panic(err)
		}
		status, _, _, err := s.write(protocolOne, body)
		if err != nil {
			return
		}
		l.acknowledged[batch].Store(status == http.StatusNoContent)
	}
}

// verify reads all batches: those acknowledged must be whole, the others may be there in
// part, and each sample is as it was sent.
func (l *wideLedger) verify(c *crashTest, at int64) (acknowledged int) {
	c.t.Helper()
	for batch := range wideBatches {
		got, err := c.node.readSamples(math.MinInt32, math.MaxInt64/2, labels.MustNewMatcher(labels.MatchEqual, "batch", strconv.Itoa(batch)))
		if err != nil {
			c.t.Fatalf("read batch %d: %v", batch, err)
		}
		found := 0
		for i := range wideBatch {
			points := got[wideSeries(batch, i).String()]
			want := point{t: at, bits: math.Float64bits(float64(batch*wideBatch + i))}
			if len(points) == 0 {
				continue
			}
			if found++; len(points) > 1 || !points[0].equal(want) {
				c.verdict.add("batch %d: series %d is %v, was sent as %v", batch, i, points, want)
			}
		}
		if found != len(got) {
			c.verdict.add("batch %d: %d invented series", batch, len(got)-found)
		}
		c.verdict.samples += found
		if l.acknowledged[batch].Load() {
			acknowledged++
			c.verdict.lost += wideBatch - found
			if found < wideBatch {
				c.verdict.add("batch %d was acknowledged; %d of its series are lost", batch, wideBatch-found)
			}
		}
	}
	return acknowledged
}
