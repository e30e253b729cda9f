// Package example has a test of each kind that citest must tell apart.
package example

import (
	"testing"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

func normal(t *testing.T) { tier.In(t, tier.Normal) }
func long(t *testing.T)   { tier.In(t, tier.Cluster) }

func TestShort(t *testing.T)         { tier.In(t, tier.Short) }
func TestService(t *testing.T)       { integrationtest.Needs(t, "PostgreSQL") }
func TestNormal(t *testing.T)        { normal(t) }
func TestNormalSubtest(t *testing.T) { t.Run("normal", normal) }
func TestLong(t *testing.T)          { long(t) }
func TestLongSubtest(t *testing.T)   { t.Run("long", long) }
func TestLongAndNormal(t *testing.T) { tier.In(t, tier.Model, tier.Normal) }

func TestRaceWithNormalSubtest(t *testing.T) {
	tier.In(t, tier.Race)
	t.Run("normal", normal)
}
