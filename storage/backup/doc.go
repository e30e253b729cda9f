// Package backup copies a store to a backup location and restores it from there.
//
// A location belongs to one store. It holds each Parquet file once, and any number of restore
// points. A restore point is a manifest that lists a catalog export and ranges of the WAL with their
// checksums; the catalog lists the files. The manifest is written last, so an interrupted backup
// leaves no restore point. FORMAT.md describes the layout.
//
//	location.go    who may write to a location
//	claimed.go     whether the store has ever claimed its location
//	timeline.go    the state of the backup in the catalog: timelines and WAL reports
//	points.go      manifests: encoding, listing and selection
//	objects.go     copying and checking single objects
//	export.go      catalog exports
//	backup.go      creating a restore point
//	wal.go         uploading the WAL and reassembling it
//	continuous.go  the backup loop of a running node, and its metrics
//	remote.go      a running node as the source of an on-demand backup
//	expire.go      removing old restore points
//	stage.go       turning a restore point into files and a catalog, for restore and verify alike
//	restore.go     checking and filling the target of a full restore
//	partial.go     reading selected series from a restore point
//	legacy.go      restore points written by version 0.3.0
package backup
