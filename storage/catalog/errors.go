package catalog

import (
	"herringbone/storage/catalog/db"
	"herringbone/storage/series"
)

// ErrUnavailable: the catalog's database cannot be reached now. Errors that wrap it wrap
// series.ErrOverload too.
var ErrUnavailable = db.ErrUnavailable

// ErrUnknown: the catalog knows nothing of that id.
var ErrUnknown = series.Errorf(series.ErrInvalid, "not found in the catalog")
