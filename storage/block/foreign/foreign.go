// Package foreign handles the Thrift structures of Parquet files that other programs wrote, for imports.
package foreign

import (
	"bufio"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// WithoutUnknownTypes returns an encoded footer without the logical types that Arrow does not know.
func WithoutUnknownTypes(r io.Reader) ([]byte, error) {
	var footer format.FileMetaData
	protocol := new(thrift.CompactProtocol)
	if err := thrift.NewDecoder(protocol.NewReader(bufio.NewReader(r))).Decode(&footer); err != nil {
		return nil, err
	}
	for i := range footer.Schema { // Decoding has dropped the types that neither library knows.
		switch footer.Schema[i].LogicalType.Value.(type) {
		case *format.GeometryType, *format.GeographyType:
			footer.Schema[i].LogicalType = format.LogicalType{}
		}
	}
	return thrift.Marshal(protocol, &footer)
}

// VerifyPages checks the pages of a column chunk with the given number of values. Checksums are optional in Parquet.
func VerifyPages(r *bufio.Reader, total int64) error {
	headers := thrift.NewDecoder(new(thrift.CompactProtocol).NewReader(r))
	for page, values := 1, int64(0); values < total; page++ {
		var h format.PageHeader
		if err := headers.Decode(&h); err != nil {
			return fmt.Errorf("the header of page %d: %w", page, err)
		}
		if int64(h.DictionaryPageHeader.V.NumValues) > 8*int64(h.UncompressedPageSize) { // The reader would allocate them.
			return fmt.Errorf("page %d is too small for its values", page)
		}
		sum := crc32.NewIEEE()
		if _, err := io.CopyN(sum, r, int64(h.CompressedPageSize)); err != nil {
			return fmt.Errorf("page %d: %w", page, err)
		}
		if h.CRC != 0 && uint32(h.CRC) != sum.Sum32() {
			return fmt.Errorf("page %d does not match its checksum", page)
		}
		values += int64(h.DataPageHeader.V.NumValues) + int64(h.DataPageHeaderV2.V.NumValues)
	}
	return nil
}
