package scan

// This file chooses how rows reach the worker, and has all thresholds for that. The choice is made at three moments, each by a
// pure function of facts that its caller collects.
//
// Counting rows can take long, so callers ask again as they count and stop once the answer is a file. That is correct because
// more rows or series never turn the answer back.

// delivery is a way in which rows reach the worker.
type delivery int

const (
	undecided delivery = iota

	// For unflushed rows.
	arrowTable  // The selected rows, as an Arrow table.
	privateFile // A file of the selected rows, for this statement only.
	metricFiles // The files with all unflushed rows of each metric, which statements share.
	tenantFiles // The same for all metrics of the tenant.

	// For a step.
	readByIndex // The selected rows of all sources, merged by the node, as an Arrow table.
	scanned     // Each file on its own, in one of the following ways.

	// For a file.
	requiredExtracts // Copies of the permitted rows. There is no fallback.
	cachedExtract    // A copy of the selected rows, which later statements reuse. It falls back to the whole file.
	localExtract     // The same, but not cached, because it could evict files that the statement is about to use.
	wholeFile
)

const (
	// fewRows are always loaded as a table. DuckDB would decode the label columns of whole row groups to find them, after we
	// had written a file, or read whole files for their checksum.
	fewRows = 20_000
	// Up to mostIndexed rows are read by index if they are at most 1/indexedShare of the rows that a scan would read. Loading a row
	// costs far more than scanning one.
	mostIndexed  = 200_000
	indexedShare = 16
	// Reading by index may use 1/indexedMemoryShare of the memory that the statement has left. The result needs some too.
	indexedMemoryShare = 2
	// maxWitnessBytes bounds the memory for a table's distinct labels, and the work that is lost if they are too many.
	maxWitnessBytes = 64 << 20
	// maxCells bounds rows times columns of a loaded table: a column that no row has costs as much as others.
	maxCells = 1 << 20
	// maxNamedMetrics bounds the metrics whose unflushed files a table reads separately. Each can need a scan of its own in the view.
	maxNamedMetrics = 16
	// maxRepeatedSeries bounds the extra memory for reading by index, which selects each series again for every further time range.
	maxRepeatedSeries = 256

	// A file is downloaded if a statement selects at least 1/downloadShare of its rows. This bounds the bytes that are fetched
	// but not needed.
	downloadShare = 2
	// A local file is scanned if a statement selects at least 1/scanShare of the rows of its metrics. DuckDB skips
	// a row about this many times faster than a row is copied.
	scanShare = 64
	// It is also scanned if the statement selects at least 1/rowGroupShare of the row groups that have its series. That is so
	// for a filter on the labels by which the file is sorted, where DuckDB skips all other groups at no cost.
	rowGroupShare = 32
	// maxOptionalSeries bounds an extract that is only an optimisation, because its index is built in memory.
	maxOptionalSeries = extractMemory / extractSeriesBytes

	// A probe must save a scan of probeSeriesRows for each series in its window. Selecting a series by index costs about as much,
	// so a file of many short series, such as a flush writes, is scanned at once.
	probeSeriesRows = 500
	// A probe for last values reaches lastValueIntervals sample intervals beyond the end of a series, whose last sample may be a
	// staleness marker.
	lastValueIntervals = 2
	// maxProbeRuns bounds the series from which the window of a probe for the newest rows is estimated.
	maxProbeRuns = 10_000
)

// probeFactors are the estimated rows of each probe for the newest rows, as multiples of LIMIT plus OFFSET. There are only two,
// because every probe decodes at least a page of each series in its window.
var probeFactors = [...]int64{4, 64}

// unflushedFacts describe the rows in memory that a table needs.
type unflushedFacts struct {
	rows        int64
	columns     int
	metrics     int // How many the statement names, or 0 if it may need any.
	restricted  bool
	otherShards bool // Other nodes send rows.
}

// chooseUnflushed is the first choice. It is made before the snapshot is taken, because a flush may remove the rows from memory.
func chooseUnflushed(f unflushedFacts) delivery {
	switch {
	case f.rows <= min(fewRows, maxCells/int64(f.columns)):
		return arrowTable
	case f.restricted: // Shared files have all series of a metric.
		return privateFile
	case f.otherShards: // They send all of their rows each time, so sharing would save nothing.
		return privateFile
	case f.metrics > 0 && f.metrics <= maxNamedMetrics:
		return metricFiles
	}
	return tenantFiles
}

// stepFacts describe the rows that a view needs.
type stepFacts struct {
	rows           int64 // An estimate, including the loaded unflushed rows.
	columns        int   // That the statement needs.
	repeatedSeries int   // Selections of a series after its first.
	scanRows       int64 // What a scan would read instead: the rows of the row groups that have a selected series.
	memory         int64 // An estimate of what the node needs to read the rows by index.
	memoryLeft     int64 // What the statement can still reserve.
	probedSeries   int64 // The selected series, if the step is a probe.
	noFiles        bool
	downsampled    bool
	noIndex        bool // The request has indexed=false, or see pinned.go.
}

// maxIndexedRows bounds a read by index: first its estimate, and then the rows that it finds.
func maxIndexedRows(columns int) int64 { return min(mostIndexed, maxCells/int64(columns)) }

// chooseStep is the second choice. It is made for each view.
func chooseStep(f stepFacts) delivery {
	switch {
	case f.noIndex, f.downsampled, f.noFiles:
		return scanned
	case f.rows > maxIndexedRows(f.columns), f.repeatedSeries > maxRepeatedSeries:
		return scanned
	case f.memory > f.memoryLeft/indexedMemoryShare:
		return scanned
	case f.probedSeries*probeSeriesRows > f.scanRows:
		return scanned
	case f.rows <= fewRows, f.rows <= f.scanRows/indexedShare:
		return readByIndex
	}
	return scanned
}

// fileFacts describe a data file of a step that is scanned.
type fileFacts struct {
	hidden     bool // It has a series that the caller may not read.
	noExtracts bool // The request has indexed=false, or sql.max_temp is 0.
	local      bool // All of it is on the local disk, which includes the object cache.
	byLabels   bool // The statement selects series by more than their metric.

	fileRows   int64
	metricRows int64 // Of the selected metrics. It matters only for a local file.
	scanRows   int64 // Of the row groups that have a selected series. It too matters only for a local file.
	rows       int64 // Selected; an estimate.
	series     int64 // Selected.
}

// chooseFile is the third choice. It is made once for each file, by the first view that needs it.
//
// A whole file is downloaded, unless it is local, and read once for its checksum. An extract is read page by page as PromQL reads
// it. That costs far more CPU time per row than a scan, so it is used only where it saves enough reading.
func chooseFile(f fileFacts) delivery {
	switch {
	case f.hidden:
		return requiredExtracts
	case f.noExtracts, f.series > maxOptionalSeries:
		return wholeFile
	case !f.local && f.rows < f.fileRows/downloadShare:
		return cachedExtract
	case !f.local, !f.byLabels: // DuckDB skips other metrics and times by itself.
		return wholeFile
	case f.rows < f.metricRows/scanShare && f.rows < f.scanRows/rowGroupShare:
		return localExtract
	}
	return wholeFile
}
