package limits

import (
	"testing"

	"herringbone/storage/series"
)

// A caller that passes on the context of an earlier query must not get that query's checks.
func TestEachAdmissionStartsAReadScope(t *testing.T) {
	ctx := t.Context()
	for range 2 {
		admitted, q, err := Admitter{}.Admit(ctx, Request{Tenants: series.NewTenantSet("a")})
		if err != nil {
			t.Fatal(err)
		}
		defer q.End(nil)
		ctx = admitted
		*series.InReadScope[int](ctx, t)++
		if got := *series.InReadScope[int](ctx, t); got != 1 {
			t.Errorf("the scope has counted %d reads, want 1", got)
		}
	}
}
