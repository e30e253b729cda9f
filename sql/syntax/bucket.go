package syntax

import "herringbone/storage/series"

// This file bounds time_bucket and date_bin of the column time. With a width that has no months, the start of a bucket is less
// than one width before the time, whatever the origin. DuckDB computes the width, so it can be written in any way.

var bucketFunctions = []string{"time_bucket", "date_bin"}

// defaultOrigins are in microseconds. They do not depend on the session's time zone.
var defaultOrigins = map[string]int64{
	"time_bucket": 946_857_600 * second, // 2000-01-03
	"date_bin":    0,
}

// bucket is a call of one of bucketFunctions.
type bucket struct {
	call             Node
	interval, origin Node // Without columns. origin is nil if the call has none.

	// These are set by measure.
	value *boundValue
	width int64 // In microseconds.
}

// bucket returns nil if n is not a bucket with a constant width and origin.
func (a *analysis) bucket(s *selection, n Node) *bucket {
	hasOrigin := isCall(n, 3, bucketFunctions...)
	if !hasOrigin && !isCall(n, 2, bucketFunctions...) {
		return nil
	}
	args := n.Nodes("children")
	b := &bucket{call: n, interval: a.constant(s, args[0])}
	if b.interval == nil || moves(b.interval) {
		return nil
	}
	if hasOrigin {
		b.origin = a.constant(s, args[2])
		if keywords, _ := closed(b.origin); b.origin == nil || len(keywords) > 0 { // Only its type matters.
			return nil
		}
	}
	return b
}

func (b *bucket) function() string { return Fold(b.call.Str("function_name")) }

// measure sets the width of a bucket, or adds it to BoundsQuery. It reports whether b is nil or can be used.
func (p *pruner) measure(b *bucket) bool {
	if b == nil {
		return true
	}
	if b.value == nil {
		expr := b.widthNode()
		key := keyOf(b.call, expr)
		if p.widths[key] == nil {
			p.widths[key] = p.compute(&boundValue{expr: expr})
		}
		b.value = p.widths[key]
	}
	if b.value.known != nil {
		b.width = *b.value.known
	}
	return 0 < b.width && b.width < maxAdjustable
}

// widthNode returns an expression for the time that is one width after the epoch. It is NULL if the width has months, or if the
// third argument is not a time: in time_bucket, a string is a time zone, and an interval is an offset that can have months.
func (b *bucket) widthNode() Node {
	null := constantNode("NULL", nil)
	width := object(afterEpoch(b.interval))
	for _, part := range []string{"year", "month"} {
		count := callNode("date_part", textNode(part), tryCastNode(b.interval, "INTERVAL"))
		width = ifInNode(count, []object{constantNode("INTEGER", 0)}, width, null)
	}
	if b.origin != nil {
		origins := []string{"DATE", "TIMESTAMP", timestampTZ}
		if b.function() == "date_bin" {
			origins = append(origins, "VARCHAR")
		}
		width = ifTypeNode(b.origin, origins, width, null)
	}
	return tryNode(width)
}

// earliest returns a time before which the bucket starts before from. b can be nil.
func (b *bucket) earliest(from int64) int64 {
	if b == nil || b.origin != nil {
		return from
	}
	return b.latest(from-1) + 1
}

// latest returns a time after which the bucket starts after to. b can be nil.
func (b *bucket) latest(to int64) int64 {
	if b == nil {
		return to
	}
	if b.origin == nil {
		origin := defaultOrigins[b.function()]
		to = origin + series.FloorDiv(to-origin, b.width)*b.width
	}
	return to + b.width - 1
}
