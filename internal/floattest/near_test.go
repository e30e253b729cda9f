package floattest

import (
	"math"
	"testing"
)

func TestNear(t *testing.T) {
	inf, nan := math.Inf(1), math.NaN()
	for _, tt := range []struct {
		x, y float64
		want bool
	}{
		{1e6, 1e6 + 1e-4, true},
		{1e6, 1e6 + 1e-2, false},
		{0, 1e-13, true},
		{0, 1e-11, false},
		{math.MaxFloat64, -math.MaxFloat64, false},
		{inf, inf, true},
		{inf, -inf, false},
		{inf, 1, false},
		{-inf, -math.MaxFloat64, false},
		{nan, nan, true},
		{nan, 1, false},
		{nan, inf, false},
	} {
		if Near(tt.x, tt.y, 1e-9, 1e-12) != tt.want || Near(tt.y, tt.x, 1e-9, 1e-12) != tt.want {
			t.Errorf("%v and %v: want %v in both orders", tt.x, tt.y, tt.want)
		}
	}
}
