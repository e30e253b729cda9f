package remote

import (
	"sync"

	"github.com/prometheus/otlptranslator"
)

// translations caches the Prometheus names of metrics and attributes. A request often has each name only once, but
// repeats the names of earlier requests. One request at a time uses it.
type translations struct {
	labels  map[string]string
	metrics map[otlptranslator.Metric]translatedMetric
	scopes  seenScopes // Scratch.
}

type translatedMetric struct {
	name, unit string
	countName  string // Of its count, if it is a histogram or a summary.
}

// These bound the memory of each cache.
const maxCachedNames, maxCachedNameBytes = 4096, 256

// remember adds a translation of a name with this many bytes. A full cache starts again, so it follows changing senders.
func remember[K comparable, V any](cache map[K]V, name K, translated V, size int) {
	if size > maxCachedNameBytes {
		return
	}
	if len(cache) >= maxCachedNames {
		clear(cache)
	}
	cache[name] = translated
}

// translationPool belongs to one handler, because translations depend on its options. The zero value is ready to use.
type translationPool struct{ pool sync.Pool }

func (p *translationPool) get() *translations {
	if t, ok := p.pool.Get().(*translations); ok {
		return t
	}
	return &translations{labels: map[string]string{}, metrics: map[otlptranslator.Metric]translatedMetric{}}
}

func (p *translationPool) put(t *translations) { p.pool.Put(t) }
