package telemetry

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// simulatedDisk is flushed every hour. Its rates are in bytes per minute.
type simulatedDisk struct {
	size, limit                    int64
	walRate, filesRate, othersRate int64
}

func (d simulatedDisk) at(minute int64) DiskUsage {
	u := DiskUsage{WAL: minute % 60 * d.walRate, Files: minute / 60 * 60 * d.filesRate}
	if d.limit > 0 {
		u.Files = min(u.Files, d.limit-60*d.walRate)
	}
	u.Free = d.size - u.WAL - u.Files - minute*d.othersRate
	return u
}

func (d simulatedDisk) hoursLeft(minute int64) float64 {
	for m := minute; m < 365*24*60; m++ {
		if d.at(m).Free <= 0 {
			return float64(m-minute) / 60
		}
	}
	return math.Inf(1)
}

func observe(f *DiskForecast, minute int64, u DiskUsage) { f.Observe(time.Unix(1e9+60*minute, 0), u) }

// From the first flush on, the forecast is right to within one flush and 2%.
func TestDiskForecastMatchesASimulatedDisk(t *testing.T) {
	for name, d := range map[string]simulatedDisk{
		"no limit":                        {size: 1e6, walRate: 1000, filesRate: 100},
		"the WAL takes most of the disk":  {size: 1e5, walRate: 1000, filesRate: 10},
		"the limit fits":                  {size: 1e6, limit: 2e5, walRate: 1000, filesRate: 100},
		"the limit is too large":          {size: 1e6, limit: 2e6, walRate: 1000, filesRate: 100},
		"another program, after a limit":  {size: 1e6, limit: 2e5, walRate: 1000, filesRate: 100, othersRate: 50},
		"another program, before a limit": {size: 1e6, limit: 9e5, walRate: 1000, filesRate: 100, othersRate: 200},
		"another program, without writes": {size: 1e6, othersRate: 200},
		"object store":                    {size: 1e5, walRate: 1000},
		"space is freed":                  {size: 1e6, walRate: 1000, filesRate: 100, othersRate: -200},
	} {
		var f DiskForecast
		for minute := range int64(40 * 60) {
			if observe(&f, minute, d.at(minute)); minute%97 != 60 {
				continue
			}
			if got, want := f.SecondsLeft(d.limit)/3600, d.hoursLeft(minute); got != want && (math.IsInf(want, 1) || !(math.Abs(got-want) <= 1+want/50)) {
				t.Errorf("%s, after %d minutes: %.1f hours are left, but the forecast is %.1f", name, minute, want, got)
				break
			}
		}
	}
}

func TestDiskForecastIsUnknownAtFirst(t *testing.T) {
	for walRate, known := range map[int64]int64{0: 10, 5: 10, 1000: 60} {
		var f DiskForecast
		for minute := range int64(70) {
			observe(&f, minute, simulatedDisk{size: 1e6, walRate: walRate, othersRate: 10}.at(minute))
			if got := f.SecondsLeft(0); math.IsNaN(got) != (minute < known) {
				t.Fatalf("WAL rate %d, after %d minutes: %v", walRate, minute, got)
			}
		}
	}
}

func TestDiskForecastForgetsOldRatesAndExceededLimits(t *testing.T) {
	var f DiskForecast
	u := DiskUsage{Free: 1e6}
	for minute := range int64(50 * 60) {
		rate := int64(60)
		if minute < 25*60 {
			rate = 300
		}
		u.Free, u.Files = u.Free-rate, u.Files+rate
		observe(&f, minute, u)
	}
	for _, limit := range []int64{0, u.Files - 1} {
		if got := math.Round(f.SecondsLeft(limit)); got != float64(u.Free) {
			t.Errorf("limit %d: %v seconds are left for %d bytes at 1 per second", limit, got, u.Free)
		}
	}
}

func TestDiskForecastIsZeroIfTheWALNoLongerFits(t *testing.T) {
	var f DiskForecast
	for minute := range int64(121) {
		observe(&f, minute, simulatedDisk{size: 7e4, walRate: 1000, othersRate: 100}.at(minute))
	}
	if got := f.SecondsLeft(0); got != 0 {
		t.Errorf("%v seconds are left", got)
	}
}

// If the flush period divides a minute, no observation sees the WAL shrink.
func TestDiskForecastWithUnseenFlushes(t *testing.T) {
	var f DiskForecast
	for minute := range int64(20) {
		observe(&f, minute, DiskUsage{Free: 1e6 - 6000*minute, WAL: min(minute, 1) * 100, Files: 6000 * minute})
	}
	if got, want := f.SecondsLeft(0), (1e6-6000*19)/100; !(math.Abs(got-want) < want/100) {
		t.Errorf("%v seconds are left, want %v", got, want)
	}
}

func TestDiskForecastAfterARestartWithAFullWAL(t *testing.T) {
	var f DiskForecast
	d := simulatedDisk{size: 1e6, walRate: 1000, filesRate: 100}
	for minute := int64(59); minute < 200; minute++ {
		observe(&f, minute, d.at(minute))
		got, want := f.SecondsLeft(0)/3600, d.hoursLeft(minute)
		if math.Abs(got-want) > 2 || math.IsNaN(got) && minute >= 120 {
			t.Fatalf("after %d minutes: %.1f hours are left, but the forecast is %.1f", minute, want, got)
		}
	}
}

func TestDiskForecastAfterAnImport(t *testing.T) {
	var f DiskForecast
	u := DiskUsage{Free: 1e6}
	for minute := range int64(20 * 60) {
		if minute < 10 {
			u.Files, u.WAL = u.Files+1e4, 100*(1-minute%2)
		}
		u.Free = 1e6 - u.Files - u.WAL
		observe(&f, minute, u)
	}
	if hours := f.SecondsLeft(0) / 3600; !(hours > 9*20) { // A tenth of the disk was used in 20 hours.
		t.Errorf("%.1f hours are left", hours)
	}
}

// Without the catalog, the forecast continues and the failure is logged once.
func TestForecastOutlastsACatalogOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f DiskForecast
		var logged bytes.Buffer
		free := int64(6000)
		ctx, cancel := context.WithTimeout(t.Context(), 14*time.Minute+time.Second)
		defer cancel()
		err := f.Run(ctx, Disk{
			Space:    func() (int64, int64, error) { free -= 60; return free, 0, nil },
			WALBytes: func() int64 { return 0 },
			FileBytes: func(context.Context) (int64, error) {
				if free < 5600 {
					return 0, errors.New("no catalog")
				}
				return 1000, nil
			},
		}, slog.New(slog.NewTextHandler(&logged, nil)))
		if got := f.SecondsLeft(0); err != nil || !(math.Abs(got-float64(free)) < 1) || strings.Count(logged.String(), "no catalog") != 1 {
			t.Errorf("%v seconds are left, want %d; error %v; log:\n%s", got, free, err, &logged)
		}
	})
}
