package catalog

import (
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/manifest"
)

// The catalog stores the types of package manifest, and uses them under their own names. Other packages import manifest.
type (
	Cause           = manifest.Cause
	Change          = manifest.Change
	Edit            = manifest.Edit
	Erasure         = manifest.Erasure
	File            = manifest.File
	Flush           = manifest.Flush
	Kind            = manifest.Kind
	KnownDeletes    = manifest.KnownDeletes
	Layout          = manifest.Layout
	Purge           = manifest.Purge
	Snapshot        = manifest.Snapshot
	Table           = manifest.Table
	TableEdit       = manifest.TableEdit
	TablesState     = manifest.TablesState
	Tombstone       = manifest.Tombstone
	TombstonesState = manifest.TombstonesState
	WALPosition     = manifest.WALPosition
)

type transaction = journal.Tx

// MoveSQLite renames the files of a SQLite catalog, or removes them if to is "".
func MoveSQLite(from, to string) error { return db.MoveSQLite(from, to) }
