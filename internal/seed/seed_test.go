package seed

import "testing"

func TestSeedSetting(t *testing.T) {
	t.Setenv("SEED", "")
	if a, b := Rand(t).Uint64(), Rand(t).Uint64(); a != b {
		t.Errorf("the default seed is not fixed: %d, then %d", a, b)
	}
	t.Setenv("SEED", "42")
	if got := For(t); got != 42 {
		t.Errorf("SEED=42 gives %d", got)
	}
	t.Setenv("SEED", "random")
	if a, b := For(t), For(t); a == b {
		t.Errorf("SEED=random gave %d twice", a)
	}
	if _, err := parse("often"); err == nil {
		t.Error("SEED=often was accepted")
	}
}
