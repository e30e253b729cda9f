package catalog

import (
	"errors"
	"testing"

	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

func TestRestoreTargetNeedsPermission(t *testing.T) {
	url := storagetest.Database(t)
	if err := CheckEmptyPostgres(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	for _, setting := range []string{"&search_path=missing", "&search_path=information_schema&role=pg_monitor"} {
		if err := CheckEmptyPostgres(t.Context(), url+setting); !errors.Is(err, series.ErrInvalid) {
			t.Errorf("%s: %v", setting, err)
		}
	}
}
