package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/catalog"
)

// startAfterClockStep starts a node as if its clock had moved by step since its last run. The tests cannot move the real clock, so
// they move the time that the store has recorded the other way.
func (n *runningNode) startAfterClockStep(step time.Duration) {
	n.t.Helper()
	n.startReady()
	n.process.stop()
	c, err := catalog.OpenSQLite(n.t.Context(), filepath.Join(n.dir, "catalog.db"), catalog.DefaultOptions(), nil)
	if err != nil {
		n.t.Fatal(err)
	}
	_, err = c.UpdateBucketProperty(n.t.Context(), catalog.RetentionClockProperty, func(string) string {
		return fmt.Sprintf(`{"time":%d,"guard":{}}`, time.Now().Add(-step).UnixMilli())
	})
	if err := errors.Join(err, c.Close()); err != nil {
		n.t.Fatal(err)
	}
	n.startReady()
}

func (s *server) awaitPositive(metric string) {
	s.t.Helper()
	await(s.t, metric, time.Minute, func() error {
		if v, err := s.metricValue(metric); err != nil || v == 0 {
			return errors.Join(err, errors.New("it is not above 0"))
		}
		return nil
	})
}

func TestWritesOutlastAJumpAhead(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const jump = 365 * 24 * time.Hour
	n := newNode(t, "storage: {retention: 30d}\n")
	n.startAfterClockStep(jump)
	write := func(age time.Duration) error {
		return n.send(protocolOne, []sent{{labels: labels.FromStrings("__name__", "m"), points: []point{floatPoint(time.Now().Add(-age).UnixMilli(), 1)}}})
	}
	if err := write(jump); err != nil {
		t.Errorf("a sample of the time before the jump: %v", err)
	}
	if err := write(jump + 31*24*time.Hour); err == nil || !strings.Contains(err.Error(), "older_than_retention") {
		t.Errorf("a sample that is too old by both clocks: %v", err)
	}
}

// Prometheus accepts samples up to 10 minutes ahead of its own clock. So here they are in the node's future because of a lower
// max_future, and raising that stands for the correction of the clock.
func TestPrometheusDeliversItsBacklogAfterAJumpBack(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const seriesCount, samplesEach = 20, 100
	n := newNode(t, "remote_write: {max_future: 1s}\n")
	n.startAfterClockStep(-72 * time.Hour)
	prometheus, _ := newPrometheus(t, "prometheus", fmt.Sprintf(
		"remote_write: [{url: %q, queue_config: {max_samples_per_send: 100, batch_send_deadline: 100ms, max_backoff: 200ms}}]\n", n.url("/api/v1/write")),
		"--web.enable-remote-write-receiver")
	prometheus.startReady()
	first := time.Now().Add(9 * time.Minute)
	for i := range seriesCount {
		s := sent{labels: labels.FromStrings("__name__", "m", "i", fmt.Sprint(i))}
		for k := range int64(samplesEach) {
			s.points = append(s.points, floatPoint(first.UnixMilli()+k, float64(k)))
		}
		prometheus.mustSend(protocolOne, []sent{s})
	}
	prometheus.awaitPositive("prometheus_remote_storage_samples_retried_total")
	n.awaitPositive("herringbone_remote_write_waiting_for_clock")
	if status := runCommand(t, true, "retention", "status", "--url="+n.url("")); !strings.Contains(status, "has been set back") {
		t.Errorf("the status does not show the wait: %s", status)
	}

	n.configure(func(text string) string { return strings.Replace(text, "max_future: 1s", "max_future: 10m", 1) })
	n.process.stop()
	n.startReady()
	await(t, "the whole backlog", time.Minute, func() error {
		got, err := n.query("m[1m]", first.Add(time.Second))
		total := 0
		for _, samples := range got {
			total += len(samples)
		}
		if err == nil && total != seriesCount*samplesEach {
			err = fmt.Errorf("%d of %d samples have arrived", total, seriesCount*samplesEach)
		}
		return err
	})
}
