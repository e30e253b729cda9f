"""Decides whether two engines have returned the same rows."""

import numpy as np
import pyarrow as pa


def difference(ours: pa.Table, theirs: pa.Table, tolerance: float) -> str | None:
    """Describes the first difference. Column names and the order of rows do not count, and times count in seconds."""
    if ours.num_rows != theirs.num_rows:
        return f"{ours.num_rows} rows instead of {theirs.num_rows}"
    if ours.num_rows == 0:
        return None  # ClickHouse may return no schema.
    if ours.num_columns != theirs.num_columns:
        return f"{ours.num_columns} columns instead of {theirs.num_columns}"
    for name, our_column, their_column in zip(ours.column_names, _sorted(ours), _sorted(theirs), strict=True):
        our_values, their_values = our_column.to_numpy(), their_column.to_numpy()
        if our_values.dtype.kind == "O" or their_values.dtype.kind == "O":
            same = our_values.astype(object) == their_values.astype(object)
        else:
            same = np.isclose(our_values, their_values, rtol=tolerance, atol=0, equal_nan=True)
        if not same.all():
            row = same.argmin()
            return f"{our_values[row]} instead of {their_values[row]} in column {name}"
    return None


def _sorted(table: pa.Table) -> list[pa.ChunkedArray]:
    names = [str(i) for i in range(table.num_columns)]
    comparable = pa.table([_comparable(column) for column in table.columns], names=names)
    return list(comparable.sort_by([(name, "ascending") for name in names]).columns)


def _comparable(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Turns times and labels into strings, to which no tolerance applies."""
    if pa.types.is_timestamp(column.type):
        milliseconds = column.cast(pa.timestamp("ms", column.type.tz)).cast(pa.int64()).to_numpy()
        return pa.chunked_array([milliseconds // 1000]).cast(pa.string())
    is_clickhouse_datetime = pa.types.is_uint32(column.type)
    if is_clickhouse_datetime or pa.types.is_dictionary(column.type):
        return column.cast(pa.string())
    return column
