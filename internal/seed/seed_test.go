package seed

import "testing"

func TestSeedSetting(t *testing.T) {
	seedWith := func(setting string) (n uint64) {
		t.Run(setting, func(t *testing.T) {
			t.Setenv("SEED", setting)
			n = For(t)
			if a, b := Rand(t).Uint64(), Rand(t).Uint64(); a != b {
				t.Errorf("one test has two seeds, which give %d and %d", a, b)
			}
		})
		return n
	}
	if a, b := seedWith(""), seedWith(""); a != b {
		t.Errorf("the default seed is not fixed: %d, then %d", a, b)
	}
	if got := seedWith("42"); got != 42 {
		t.Errorf("SEED=42 gives %d", got)
	}
	if a, b := seedWith("random"), seedWith("random"); a == b {
		t.Errorf("SEED=random gave %d twice", a)
	}
	if _, err := parse("often"); err == nil {
		t.Error("SEED=often was accepted")
	}
}
