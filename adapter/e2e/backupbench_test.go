package e2e

import (
	"slices"
)

func median(list []float64) float64 {
	slices.Sort(list)
	return list[len(list)/2]
}
