package series

// Field is the column that a label has in all of a tenant's Iceberg-compatible files.
type Field struct {
	ID     int32 // The Iceberg field ID.
	Label  string
	Column string
}
