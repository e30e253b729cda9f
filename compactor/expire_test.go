package compactor

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/series"
)

func TestEveryShorteningIsGuarded(t *testing.T) {
	for name, set := range map[string]func(*Options, time.Duration){
		"default": func(o *Options, d time.Duration) { o.DefaultKeep = d },
		"tenant":  func(o *Options, d time.Duration) { o.TenantKeep = map[series.Tenant]time.Duration{"default": d} },
		"rule":    func(o *Options, d time.Duration) { o.Retention = []plan.RetentionRule{jobRule(".*", d)} },
	} {
		t.Run(name, func(t *testing.T) {
			y := newTestNode(t, func(o *Options) { set(o, 90*hours) })
			y.must(y.Expire(t.Context(), y.now))
			y.addHistory(series.UnitOf(series.UnitMonth, series.Day(y.now.UnixMilli())-1), plan.LevelMonth, 30)
			var log strings.Builder
			for _, c := range []struct {
				keep    time.Duration
				share   float64
				refused bool
			}{{90 * time.Minute, 0.5, true}, {90 * time.Minute, 0.5, true}, {9 * hours, 0.5, true}, {25 * hours, 0.5, false}, {5 * hours, 1, false}, {5 * hours, 0, false}} {
				y.rebuild(func(o *Options) {
					set(o, c.keep)
					o.MaxExpireShare, o.Log = c.share, slog.New(slog.NewTextHandler(&log, nil))
				})
				err := y.Expire(t.Context(), y.now)
				intact := len(y.live()) == 1 && len(y.catalog.Snapshot().Tombstones("default")) == 0
				if errors.Is(err, plan.ErrRefused) != c.refused || intact != c.refused || strings.Contains(log.String(), "samples expired") == c.refused {
					t.Fatalf("%+v: intact: %v, error: %v, log: %s", c, intact, err, &log)
				}
			}
		})
	}
}

// Most of each file is past the cutoff, as after a long stop. That is refused only if the period used to be longer.
func TestFirstRetentionRunAfterAnUpgrade(t *testing.T) {
	for previous, refused := range map[*Options]bool{nil: false, {DefaultKeep: 30 * hours}: false, {DefaultKeep: 300 * hours}: true} {
		y := newTestNode(t, func(o *Options) { o.DefaultKeep, o.Collect.MinFiles, o.Previous = 30*hours, 0, previous })
		y.add(y.on(57, 28))
		for range 2 {
			if err := y.Expire(t.Context(), y.now); (err != nil) != refused {
				t.Errorf("want refused=%v, got %v", refused, err)
			}
			y.rebuild(func(o *Options) { o.DefaultKeep, o.Collect.MinFiles = 30*hours, 0 })
		}
	}
}

func TestAChangeIsCheckedAgainstUnflushedSamples(t *testing.T) {
	for _, typo := range []func(*Options){
		func(o *Options) { o.DefaultKeep = 90 * time.Minute },
		func(o *Options) { o.SizeLimits = map[series.Tenant]int64{"default": 100} },
	} {
		y := newTestNode(t, nil)
		y.must(y.Expire(t.Context(), y.now))
		y.rebuild(func(o *Options) { typo(o); o.RetentionTemporary = true })
		y.must(y.Expire(t.Context(), y.now))
		var flush func(context.Context) error
		y.rebuild(func(o *Options) { typo(o); o.Flush = func(ctx context.Context) error { return flush(ctx) } })
		flush = func(context.Context) error { return errTest }
		if err := y.Expire(t.Context(), y.now); !errors.Is(err, errTest) {
			t.Errorf("after a failed flush: %v", err)
		}
		flush = func(context.Context) error { y.addDays("default", 5); return nil }
		if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
			t.Errorf("after a flush: %v", err)
		}
		y.wantDays("default", 5)
	}
}

func TestNewDataDoesNotEndARefusal(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.DefaultKeep, o.Previous = 9*hours, &Options{DefaultKeep: 90 * hours} })
	y.add(y.on(30, 20))
	for range 2 {
		if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
			t.Fatalf("got %v", err)
		}
		y.addDays("default", 5)
	}
}
