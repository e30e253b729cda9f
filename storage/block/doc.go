// Package block is one immutable Parquet file: many series of one partition,
// one row a sample, readable by any Parquet reader and, by the series index
// before the footer, readable by series without decoding label columns.
//
// Life story: the flush or the compactor makes a Writer, appends series in the
// order of series.Compare and closes it; the Meta it returns goes to the
// catalog. A query opens the file by what the catalog says of its tail, asks the
// Reader which series match (Find), and reads their
// samples with a Scan, page by page. Aggregates have files of a second form, one
// row a bucket, with a writer and a reader of their own over the same index, pages
// and checksums; exemplars have plain files.
//
// The Layout of a file is for callers that let another program read it: columns, row
// groups, and what the file does not have.
//
// Trust: the catalog holds the checksum of the tail, which leads to the checksums
// of all parts of the index and of every page that reads need. A flipped bit is therefore an error that wraps
// series.ErrCorrupt, or it is in bytes that this package does not use; it is
// never a wrong number. FORMAT.md draws the bytes.
//
// A large index is split into a root (root.go), series blocks (index.go) and postings (postings.go), which lookup.go reads
// as needed through an IndexCache. A small or older index is one block without postings. pages.go turns rows into pages and back, with the cache of
// decoded ones in pagecache.go. Package encoding makes the contents of pages and the
// column chunks of a row group, and reads what has a recorded checksum.
//
// Pages are made and read here and not by parquet-go's column writers: a label is constant
// over the rows of a series, so a run of it costs a few bytes, where they would take it row by
// row. And Parquet's own page checksum leaves out the page header; ours covers both.
package block
