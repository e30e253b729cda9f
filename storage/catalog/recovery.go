package catalog

import (
	"context"
	"errors"
	"fmt"

	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// CheckEmptyPostgres returns an error that wraps ErrOccupied if a PostgreSQL database holds a catalog, and another error
// if the user cannot create one. Unlike opening the catalog, it neither creates nor migrates tables.
func CheckEmptyPostgres(ctx context.Context, url string) (err error) {
	d, err := db.OpenPostgres(url)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	conditions := map[string]string{"leases": `expires_at > ` + d.Now()}
	for _, t := range copiedTables {
		conditions[t.Name] = `true`
	}
	for name, condition := range conditions {
		found, err := d.HasRows(ctx, name, condition)
		if err != nil {
			return fmt.Errorf("check the database %s: %w", d.Place, err)
		}
		if found {
			return series.Errorf(ErrOccupied, "the database %s already contains a catalog: set catalog.url to an empty database", d.Place)
		}
	}
	return checkWritable(ctx, d)
}

// checkWritable returns an error unless the user can create or fill the tables in PostgreSQL.
func checkWritable(ctx context.Context, d *db.DB) error {
	switch access, err := d.WriteAccess(ctx); {
	case err != nil:
		return fmt.Errorf("check the database %s: %w", d.Place, err)
	case access.Standby:
		return series.Errorf(series.ErrInvalid, "cannot write to the database %s: it is a standby, not a primary", d.Place)
	case access.HasTables && !access.MayChange:
		return series.Errorf(series.ErrInvalid, "cannot write to the catalog in the database %s: the user needs the SELECT, INSERT, UPDATE and DELETE privileges on all its tables", d.Place)
	case !access.HasTables && !access.MayCreate:
		return series.Errorf(series.ErrInvalid, "cannot create the catalog in the database %s: the user needs the CREATE privilege on the schema", d.Place)
	}
	return nil
}
