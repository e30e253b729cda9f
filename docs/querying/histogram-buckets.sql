-- DuckDB macros that decode the column __histogram__ of Herringbone's Parquet files. See parquet-files.md.
--
-- histogram_buckets('table') returns lower, upper and count for each non-empty bucket, followed by the table's other columns.
-- It skips floats and staleness markers. The fields of the protobuf message have a fixed order (see storage/block/FORMAT.md),
-- so regular expressions can split its hexadecimal form.

-- In a pattern, V stands for a varint.
CREATE OR REPLACE TEMP MACRO hb_pattern(p) AS replace(p, 'V', '(?:[89A-F].)*[0-7].');

-- Numbers. A field that is omitted is an empty string, and means 0.
CREATE OR REPLACE TEMP MACRO hb_reverse_bytes(h) AS h[15:16] || h[13:14] || h[11:12] || h[9:10] || h[7:8] || h[5:6] || h[3:4] || h[1:2];
CREATE OR REPLACE TEMP MACRO hb_seven_bits_per_byte(v) AS (v & 127) | (v >> 1 & 16256) | (v >> 2 & 2080768) | (v >> 3 & 266338304)
  | (v >> 4 & 34091302912) | (v >> 5 & 4363686772736) | (v >> 6 & 558551906910208) | (v >> 7 & 71494644084506624);
CREATE OR REPLACE TEMP MACRO hb_varint(h) AS CASE
  WHEN h = '' THEN 0
  WHEN len(h) = 2 THEN ('0x' || h)::BIGINT
  WHEN len(h) > 16 THEN error('histogram_buckets does not support integer counts above 2^55')
  ELSE hb_seven_bits_per_byte(('0x' || hb_reverse_bytes(h))::BIGINT) END;
CREATE OR REPLACE TEMP MACRO hb_signed(v) AS xor(v >> 1, -(v & 1));
CREATE OR REPLACE TEMP MACRO hb_double(h) AS CASE WHEN h = '' THEN 0 ELSE unhex(hb_reverse_bytes(h))::BIT::DOUBLE END;

-- The indexes of the buckets in a list of spans. The last element of the accumulator is the index after the previous span.
CREATE OR REPLACE TEMP MACRO hb_indexes(spans) AS list_reduce(
  [[hb_signed(hb_varint(regexp_extract(s, hb_pattern('^....08(V)'), 1))), hb_varint(regexp_extract(s, hb_pattern('^....(?:08V)?10(V)'), 1))]
   FOR s IN regexp_extract_all(spans, hb_pattern('....(?:08V)?(?:10V)?'))],
  lambda a, s: a[:-2] || range(a[-1] + s[1], a[-1] + s[1] + s[2] + 1), [0]::BIGINT[])[:-2];

-- The bound of an exponential bucket. The last finite bucket ends at the largest double, and the next one counts infinite observations.
CREATE OR REPLACE TEMP MACRO hb_bound(exponent) AS CASE
  WHEN exponent < 1024 THEN 2 ** exponent
  WHEN exponent = 1024 THEN 1.7976931348623157e308
  ELSE 'inf'::DOUBLE END;

CREATE OR REPLACE TEMP MACRO histogram_buckets(source) AS TABLE
-- A packed list follows its size in bytes, so the message is split in three steps: up to the negative counts, the positive
-- counts and the custom bounds. Each step leaves its list at the start of "rest".
WITH negative AS (
  SELECT *, row_number() OVER () AS __hb_row, regexp_extract(hex(__histogram__),
    hb_pattern('^(08V|11.{16})(?:19.{16})?(?:20(V))?(?:29(.{16}))?(?:30(V)|39(.{16}))((?:42..(?:08V)?(?:10V)?)*)(?:(?:4A|52)(V))?(.*)'),
    ['count', 'schema', 'zero_threshold', 'zero_int', 'zero_float', 'spans', 'size', 'rest']) AS __hb_negative
  FROM query_table(source) WHERE __histogram__ IS NOT NULL AND NOT __stale__),
positive AS (
  SELECT *, __hb_negative.count LIKE '11%' AS __hb_floats, hb_signed(hb_varint(__hb_negative.schema)) AS __hb_schema,
    regexp_extract(__hb_negative.rest[2 * hb_varint(__hb_negative.size) + 1:],
      hb_pattern('^((?:5A..(?:08V)?(?:10V)?)*)(?:(?:62|6A)(V))?(.*)'), ['spans', 'size', 'rest']) AS __hb_positive
  FROM negative),
custom AS (
  SELECT *, regexp_extract(__hb_positive.rest[2 * hb_varint(__hb_positive.size) + 1:], hb_pattern('^(?:70V)?(?:8201(V)(.*))?'), ['size', 'rest']) AS __hb_custom
  FROM positive),
sides AS (
  SELECT *, unnest([
    {sign: -1, spans: __hb_negative.spans, data: __hb_negative.rest[:2 * hb_varint(__hb_negative.size)]},
    {sign: 1, spans: __hb_positive.spans, data: __hb_positive.rest[:2 * hb_varint(__hb_positive.size)]}]) AS __hb_side
  FROM custom),
cells AS (
  SELECT * EXCLUDE (__histogram__, __hb_negative, __hb_positive, __hb_custom, __hb_side), __hb_side.sign AS __hb_sign,
    ['-inf'::DOUBLE] || [hb_double(d) FOR d IN regexp_extract_all(__hb_custom.rest[:2 * hb_varint(__hb_custom.size)], '.{16}')] || ['inf'::DOUBLE] AS __hb_bounds,
    hb_double(__hb_negative.zero_threshold) AS __hb_threshold,
    unnest(hb_indexes(__hb_side.spans)) AS __hb_index,
    unnest(CASE WHEN __hb_floats THEN regexp_extract_all(__hb_side.data, '.{16}') ELSE regexp_extract_all(__hb_side.data, hb_pattern('V')) END) AS __hb_cell
  FROM sides),
-- Integer counts are stored as differences. Schema -53 means custom buckets.
buckets AS (
  SELECT *,
    CASE WHEN __hb_floats THEN hb_double(__hb_cell)
      ELSE sum(CASE WHEN __hb_floats THEN 0 ELSE hb_signed(hb_varint(__hb_cell)) END) OVER (PARTITION BY __hb_row, __hb_sign ORDER BY __hb_index) END AS __hb_count,
    CASE WHEN __hb_schema = -53 THEN __hb_bounds[__hb_index + 1]
      ELSE __hb_sign * greatest(__hb_threshold, hb_bound((__hb_index - 1) / 2 ** __hb_schema)) END AS __hb_near,
    CASE WHEN __hb_schema = -53 THEN __hb_bounds[__hb_index + 2] ELSE __hb_sign * hb_bound(__hb_index / 2 ** __hb_schema) END AS __hb_far
  FROM cells),
zeros AS (
  SELECT * EXCLUDE (__histogram__), hb_double(__hb_negative.zero_threshold) AS __hb_threshold,
    hb_varint(__hb_negative.zero_int) + hb_double(__hb_negative.zero_float) AS __hb_count
  FROM negative)
SELECT least(__hb_near, __hb_far) AS lower, greatest(__hb_near, __hb_far) AS upper, __hb_count AS count, COLUMNS(lambda n: NOT starts_with(n, '__hb_'))
FROM buckets WHERE __hb_count <> 0
UNION ALL
SELECT -__hb_threshold, __hb_threshold, __hb_count, COLUMNS(lambda n: NOT starts_with(n, '__hb_'))
FROM zeros WHERE __hb_count <> 0;
