package syntax

import "fmt"

// alternativeTo returns what to use instead of a function that users know from PromQL, TimescaleDB or InfluxDB, or "".
func alternativeTo(function string) string {
	const (
		window = " OVER (PARTITION BY the series ORDER BY the time)"
		recipe = `; see "Fill gaps" in the SQL recipes`
	)
	switch function {
	case "rate", "irate", "increase", "delta", "idelta":
		return fmt.Sprintf("use it in PromQL, as in SELECT * FROM promql('%s(my_metric[5m])', now() - INTERVAL 1 HOUR, now(), '1m')", function)
	case "time_bucket_gapfill", "date_bin_gapfill":
		return "list all buckets with generate_series, and LEFT JOIN the values to them" + recipe
	case "locf":
		return "use last_value(value IGNORE NULLS)" + window + recipe
	case "interpolate":
		return "use fill(value)" + window + recipe
	}
	return ""
}
