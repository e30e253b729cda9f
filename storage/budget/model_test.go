package budget

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/stall"
	"herringbone/internal/tier"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// TestAdmissionModel runs random mixes of rules, panels, lookups and stalled clients on simulated time.
func TestAdmissionModel(t *testing.T) {
	first := seed.For(t)
	for i := range uint64(tier.Size(40, 200, 2000)) {
		ok := t.Run(fmt.Sprint(i), func(t *testing.T) {
			inBubble(t, func(t *testing.T, b *Budget) {
				(&model{t: t, budget: b, rng: rand.New(rand.NewPCG(first, i))}).run()
			})
		})
		if !ok {
			return
		}
	}
}

type model struct {
	t      *testing.T
	budget *Budget
	rng    *rand.Rand

	readers, rules sync.WaitGroup
	readersDone    chan struct{}
}

const (
	modelPanels = 40
	maxWork     = 100 * time.Millisecond // For one step.
	maxSteps    = 6
	// readerTimeout allows for all readers in turn, each of them stalled, and for the rules between them.
	readerTimeout = modelPanels * (stall.Timeout + 10*time.Second)
)

func (m *model) run() {
	m.readersDone = make(chan struct{})
	// Tenant "busy" can keep the large lane full for ever, with several rules that never pause.
	for range m.rng.IntN(4) {
		m.evaluate("busy", 48*mib, 0)
	}
	m.evaluate("quiet", 48*mib, 15*time.Second)
	m.evaluate("small", 64<<10, time.Second)

	stalling, endless := m.rng.IntN(3), m.rng.IntN(4) == 0
	for range modelPanels {
		j := randomJob(m.rng, []int64{mib, 10 * mib, 48 * mib}[m.rng.IntN(3)])
		if m.rng.IntN(10) < stalling {
			j.respond = stall.Timeout
		}
		m.read(j, endless)
	}
	if endless { // A client that reads just fast enough. Other large readers can wait in vain for it, but no rule.
		j := randomJob(m.rng, 48*mib)
		j.respond = 2 * readerTimeout
		m.read(j, endless)
	}
	for range 20 {
		m.read(job{steps: []int64{1 + m.rng.Int64N(m.budget.small.each)}}, endless)
	}
	m.readers.Wait()
	close(m.readersDone)
	m.rules.Wait()
}

// randomJob returns a job that needs up to most bytes.
func randomJob(rng *rand.Rand, most int64) job {
	j := job{work: time.Millisecond + time.Duration(rng.Int64N(int64(maxWork)))}
	left := 1 + rng.Int64N(most)
	for range rng.IntN(maxSteps) {
		step := rng.Int64N(left)
		j.steps, left = append(j.steps, step), left-step
	}
	j.steps = append(j.steps, left)
	return j
}

// evaluate runs one rule until the readers are done.
func (m *model) evaluate(tenant series.Tenant, most int64, interval time.Duration) {
	rng := rand.New(rand.NewPCG(m.rng.Uint64(), 0))
	m.rules.Go(func() {
		for {
			j := randomJob(rng, most)
			j.rule = tenant
			if j.run(m.t, m.budget); j.err != nil || j.took() > testTimeout {
				m.t.Errorf("a rule of tenant %s with the steps %v took %v and %d attempts: %v", tenant, j.steps, j.took(), j.attempts, j.err)
				return
			}
			select {
			case <-m.readersDone:
				return
			case <-time.After(interval):
			}
		}
	})
}

// read runs a reader at a random time.
func (m *model) read(j job, besideEndless bool) {
	delay := time.Duration(m.rng.Int64N(int64(3 * time.Second)))
	m.readers.Go(func() {
		_ = work.Sleep(m.t.Context(), delay)
		j.timeout = readerTimeout
		j.run(m.t, m.budget)
		switch isLookup := j.work == 0; {
		case isLookup && (j.err != nil || j.took() > 0):
			m.t.Errorf("a lookup took %v: %v", j.took(), j.err)
		case j.err == nil:
		case errors.Is(j.err, errAborted) && j.respond > 0: // By a rule.
		case errors.Is(j.err, errTimeout) && besideEndless:
		default:
			m.t.Errorf("a reader with the steps %v failed after %d attempts: %v", j.steps, j.attempts, j.err)
		}
	})
}
