package workload

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"herringbone/storage/series"
)

func TestPaceHoldsTheFastBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPace(2, 10, 0)
		var at atomic.Int64
		go func() {
			for step := range 100 {
				if err := p.Wait(context.Background(), 0, step); err != nil {
					t.Error(err)
				}
				at.Store(int64(step))
			}
		}()
		for _, slow := range []int{0, 7, 30} {
			if err := p.Wait(context.Background(), 1, slow); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got := at.Load(); got != int64(slow+10) {
				t.Errorf("with the slow one at %d the fast one is at %d", slow, got)
			}
		}
		p.Done(1)
		synctest.Wait()
		if got := at.Load(); got != 99 {
			t.Errorf("with nobody slower the fast one stops at %d", got)
		}
	})
}

func TestPaceEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		p := NewPace(2, 10, 0)
		ended := make(chan error)
		go func() { ended <- p.Wait(ctx, 0, 50) }()
		synctest.Wait()
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("error %v", err)
		}
	})
}

func TestRetryAfterIsSecondsOrADate(t *testing.T) {
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	f := func(text string, want time.Duration) {
		t.Helper()
		if got := retryAfter(http.Header{"Retry-After": {text}}, now); got != want {
			t.Errorf("Retry-After %q is %v, want %v", text, got, want)
		}
	}
	f("", 0)
	f("3", 3*time.Second)
	f("-3", 0)
	f("99999999", time.Hour)
	f(now.Add(4*time.Second).Format(http.TimeFormat), 4*time.Second)
	f(now.Add(-4*time.Second).Format(http.TimeFormat), 0)
}

func TestParseTarget(t *testing.T) {
	tests := map[string]struct {
		want Target
		bad  bool
	}{
		"a=http://127.0.0.1:1/api/v1/write": {want: Target{Name: "a", URL: "http://127.0.0.1:1/api/v1/write"}},
		"a=http://[::1]:1/?x=y,pid=12,data=/d,after=http://localhost/f,disk-after=http://localhost/s": {
			want: Target{Name: "a", URL: "http://[::1]:1/?x=y", PID: 12, Dir: "/d", After: "http://localhost/f", DiskAfter: "http://localhost/s"},
		},
		"http://127.0.0.1:1/":             {bad: true},
		"=http://127.0.0.1:1/":            {bad: true},
		"a=http://127.0.0.1:1,pid=x":      {bad: true},
		"a=http://127.0.0.1:1,pid=-4":     {bad: true},
		"a=http://127.0.0.1:1,colour=red": {bad: true},
	}
	for text, tt := range tests {
		t.Run(text, func(t *testing.T) {
			got, err := ParseTarget(text)
			if tt.bad != errors.Is(err, series.ErrInvalid) {
				t.Errorf("error %v", err)
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("wrong target (-want +got):\n%s", diff)
			}
		})
	}
}

func TestOnlyLoopbackUnlessAllowed(t *testing.T) {
	f := func(target Target, remote, ok bool) {
		t.Helper()
		target.Name = "x"
		err := Validate([]Target{target}, remote)
		if (err == nil) != ok || (!ok && !errors.Is(err, series.ErrInvalid)) {
			t.Errorf("%+v, remote %t: %v", target, remote, err)
		}
	}
	f(Target{URL: "http://127.0.0.1:9201/api/v1/write"}, false, true)
	f(Target{URL: "http://127.8.9.1/"}, false, true)
	f(Target{URL: "http://[::1]:9201/"}, false, true)
	f(Target{URL: "https://localhost/"}, false, true)
	f(Target{URL: "http://192.0.2.1/"}, false, false)
	f(Target{URL: "http://192.0.2.1/"}, true, true)
	f(Target{URL: "http://localhost.example.com/"}, false, false)
	f(Target{URL: "http://user@192.0.2.1:80/"}, false, false)
	f(Target{URL: "http://127.0.0.1/", After: "http://192.0.2.1/"}, false, false)
	f(Target{URL: "http://127.0.0.1/", DiskAfter: "http://192.0.2.1/"}, false, false)
	f(Target{URL: "ftp://127.0.0.1/"}, true, false)
	f(Target{URL: "http:///x"}, true, false)
	f(Target{URL: ""}, true, false)
}

func TestTargetNamesAreUnique(t *testing.T) {
	x := Target{Name: "x", URL: "http://127.0.0.1/"}
	if err := Validate([]Target{x, x}, false); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("error %v", err)
	}
	if err := Validate(nil, false); !errors.Is(err, series.ErrInvalid) {
		t.Errorf("error %v", err)
	}
}
