package table

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// recorder is a Sink that describes each sample as "name{labels} value@seconds after noon".
type recorder struct {
	samples  []string
	rejected int
	examples []string
	warnings []string
}

var noon = time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC).UnixMilli()

func (r *recorder) Series(key string, samples []series.Sample, _ []series.Histogram) error {
	ls, err := series.ParseKey([]byte(key), new(labels.ScratchBuilder), series.Limits{})
	name := ls.Get(labels.MetricName)
	if rest := labels.NewBuilder(ls).Del(labels.MetricName).Labels(); !rest.IsEmpty() {
		name += strings.ReplaceAll(rest.StringNoSpace(), `"`, "")
	}
	for _, s := range samples {
		r.samples = append(r.samples, fmt.Sprintf("%s %v@%v", name, s.V, float64(s.T-noon)/1000))
	}
	return err
}

func (r *recorder) Reject(_ series.Reason, n int, example func() string) {
	r.rejected, r.examples = r.rejected+n, append(r.examples, example())
}

// importCSV imports text in which NOON and LATER stand for two times that are a minute apart.
func importCSV(query, text string) (*recorder, error) {
	r := &recorder{}
	q, err := url.ParseQuery(query)
	if err != nil {
		return r, err
	}
	o, err := ParseOptions(q)
	if err != nil {
		return r, err
	}
	c, piece := NewCSV(o), []byte(strings.NewReplacer("NOON", "2026-01-31T12:00:00Z", "LATER", "2026-01-31T12:01:00Z").Replace(text))
	c.Scan(piece, false)
	if err = c.Decode(piece, 1, 0, r); err == nil {
		c.EndTable()
	}
	r.warnings = c.Mapping().Warnings()
	return r, err
}

func TestCSV(t *testing.T) {
	for name, tt := range map[string]struct {
		query, text, want string
		rejected          int
		says              string
	}{
		"Grafana":             {text: "sep=,\r\n\"Time\",\"1m load\",\"15m load\"\r\n2026-01-31 12:00:00,1,undefined\r\n2026-01-31 12:01:00,,2\r\n", want: "_1m_load 1@0; _15m_load 2@60"},
		"Grafana units":       {text: "Time,web,disk\nNOON,12.5%,3 GiB\n", want: "web 12.5@0; disk 3@0"},
		"Home Assistant":      {text: "entity_id,state,last_changed\ns.a,unavailable,NOON\ns.a,21,LATER\ns.door,on,NOON\n", want: "state{entity_id=s.a} 21@60; state{entity_id=s.door} 1@0"},
		"pandas":              {text: ",time,metric,value\n0,2026-01-31 13:00:00+01:00,m,1\n", want: "m 1@0"},
		"pandas index":        {text: ",a\n2026-01-31 12:00:00,1\n", want: "a 1@0"},
		"PostgreSQL":          {text: "created_at,up,a\n2026-01-31 14:00:00.25+02,t,1\n2026-01-31 06:31:00-05:30,f,\\N\n", want: "a{up=t} 1@0.25"},
		"US Excel":            {text: "Date,a\n1/31/26 12:00 PM,\"1,234.5\"\n2/1/26 12:00 AM,\"1,000\"\n", want: "a 1234.5@0; a 1000@43200"},
		"German Excel":        {query: "encoding=windows-1252&time_zone=Europe/Berlin", text: "Datum;Uhrzeit;Gr\xf6\xdfe\n31.01.2026;13:00;1.234\n31.01.2026;13:01;0,5\n", want: "Größe 1234@0; Größe 0.5@60"},
		"serial date":         {query: "time_format=excel", text: "date,a\n46053.5,1\n", want: "a 1@0"},
		"compact date":        {text: "date,a\n20260131,1\n", want: "a 1@-43200"},
		"nanoseconds":         {text: "ts,a\n1769860800001000000,1\n", want: "a 1@0.001"},
		"decimal comma":       {text: "time,a\nNOON,\"20,5\"\nLATER,\"−1 000,125\"\n", want: "a 20.5@0; a -1000.125@60"},
		"decimal option":      {query: "decimal=,", text: "time,a\nNOON,\"1,234\"\n", want: "a 1.234@0"},
		"titles, units":       {text: "Date,2026-02-01\nLogger 7\n\ntime,a\n,degC\nNOON,1\ntime,a\n# end\n", want: "a 1@0"},
		"abbreviation":        {query: "time_zone=Europe/Berlin", text: "time,a\n2026-01-31 13:00:00 CET,1\n2026-01-31 14:01:00 GMT+2,2\n", want: "a 1@0; a 2@60"},
		"column options":      {query: "time_column=2&label_column=cpu&ignore_column=id&column=5=busy", text: "id,at,cpu,idle,\n7,1769860800,0,1,2\n", want: "idle{cpu=0} 1@0; busy{cpu=0} 2@0"},
		"value column":        {query: "value_column=usage&metric=m", text: "time,cpu,usage\nNOON,0,1\nNOON,1,2\n", want: "m{cpu=0} 1@0; m{cpu=1} 2@0"},
		"late columns":        {text: "time,a,b,host\n" + strings.Repeat("NOON,,,\n", SampleRows) + "LATER,,\"2,5\",h\n", want: "b{host=h} 2.5@60"},
		"missing first":       {text: "time,a\nNOON,NA\nLATER,1\n", want: "a 1@60"},
		"InfluxDB tables":     {text: influxTables, want: "room_temp{host=a} 20.5@0; door_open{floor=1} 1@0; disk_free{id=7} 5@0"},
		"zero without a unit": {text: "time,a\nNOON,0\nLATER,2 kW\n", want: "a 0@0; a 2@60"},
		"shared comma":        {text: "time\ta\tb\nNOON\t0,5\t1,234\n", want: "a 0.5@0; b 1.234@0"},
		"shared point":        {text: "time,a,b\nNOON,0.5,\"1,234\"\n", want: "a 0.5@0; b 1234@0"},
		"addresses":           {text: "time,ip,a\nNOON,192.168.100.101,1\n", want: "a{ip=192.168.100.101} 1@0"},
		"null label":          {text: "time\th\ta\nNOON\t\\N\t1\nNOON\tx\t2\n", want: "a 1@0; a{h=x} 2@0"},
		"offset option":       {query: "time_zone=UTC-05:00", text: "\"Time, GMT-05:00\",a\n2026-01-31 07:00:00,1\n", want: "a 1@0"},
		"UTC heading":         {text: "Time (GMT+00:00),a\n2026-01-31 12:00:00,1\n", want: "a 1@0"},
		"numeric host":        {text: "time,h,a\nNOON,7,1\nNOON,x,2\nNOON,y,3\n", want: "a{h=7} 1@0; a{h=x} 2@0; a{h=y} 3@0"},
		"series headings":     {query: "metric=m", text: `Time,"up{i=""a:1"", job=""p""}","{__name__=""up"", i=""b""}","{i=""c""}"` + "\nNOON,1,2,3\n", want: "up{i=a:1,job=p} 1@0; up{i=b} 2@0; m{i=c} 3@0"},

		"late Grafana series": {text: "Time,a,b\nNOON,1,undefined\n" + strings.Repeat("NOON,,undefined\n", SampleRows) + "LATER,,2\n", want: "a 1@0; b 2@60"},
		"joined files":        {query: "time_format=custom:Jan 2 2006 15:04", text: "time,a\nJan 31 2026 12:00,1\ntime,a\nJan 31 2026 12:01,2\n", want: "a 1@0; a 2@60"},
		"date at midnight":    {text: "Date,Time (UTC),a\n2026-01-31 00:00:00,12:00:00,1\n", want: "a 1@0"},
		"compound unit":       {text: "time,a,b\nNOON,45 µg/m³,12ms\n", want: "a 45@0; b 12@0"},
		"metric option":       {query: "metric=m", text: "time,a\nNOON,1\n", want: "m 1@0"},
		"year first":          {query: "time_format=ymd", text: "time,a\n26-01-31 12:00,1\n", want: "a 1@0"},

		"short row":          {text: "time,a,b\nNOON,1,2\nLATER,3\n", want: "a 1@0; b 2@0", rejected: 1, says: "--short-rows"},
		"short row accepted": {query: "short_rows=accept", text: "time,a,b\nNOON,1,2\nLATER,3\n", want: "a 1@0; a 3@60; b 2@0"},
		"trailing delimiter": {text: "time,a\nNOON,1,\nLATER,2,\n", want: "a 1@0; a 2@60"},
		"one shifted row":    {text: "time,a,b\nNOON,20,5,\nLATER,21,0\n", want: "a 21@60; b 0@60", rejected: 2, says: "the header has 3"},
		"most rows shifted":  {text: "time,a,b\nNOON,20,5,\nNOON,20,5,\nLATER,21,\n", want: "a 20@0; a 20@0; b 5@0; b 5@0", rejected: 1, says: "unquoted delimiters"},
		"data, not units":    {query: "time_format=custom:Jan 2 2006 15:04", text: "time,a\nJan 31 2026 12:00,$5\nJan 31 2026 12:01,0\n", want: "a 0@60", rejected: 1, says: "line 2"},
		"leading booleans":   {query: "format=1:label:h,2:metric:up", text: "a,true\nb,0\n", want: "up{h=a} 1@-1.7698608e+09; up{h=b} 0@-1.7698608e+09"},
		"comment and header": {query: "format=1:label:h,2:metric:up", text: "# Comment\nhost,up\na,on\n", want: "up{h=a} 1@-1.7698608e+09"},
		"first row T":        {query: "format=1:label:h,2:metric:up", text: "a,T\nb,0\n", want: "up{h=a} 1@-1.7698608e+09; up{h=b} 0@-1.7698608e+09"},
		"heading t":          {query: "format=1:time:rfc3339,2:metric:a", text: "time,t\nNOON,5\n", want: "a 5@0"},
		"bad first times":    {query: "format=1:time:rfc3339,2:metric:a", text: ",true\nNaT,5%\nNOON,0\n", want: "a 0@0", rejected: 2, says: "line 1"},
		"booleans above":     {query: "value_column=up", text: "NOON,true\ntime,up\nLATER,false\n", says: "above the header"},
		"longer header":      {text: "time,a,\nNOON,1\n", want: "a 1@0"},
		"only empty column":  {text: "time,power,notes\nNOON,230W,\nLATER,231W,\n", rejected: 2, says: "--value-column"},
		"mixed line endings": {text: "time,a\rNOON,1\rLATER,2\r\n", says: "line endings"},
		"doubled CR":         {text: "time,a\r\r\nNOON,1\r\r\n", want: "a 1@0"},
		"year and slashes":   {text: "date,a\n25/01/15,1\n", says: "ymd, dmy or mdy"},
		"two headers":        {text: loggerFile, says: "line 2 and line 3 could be the header"},
		"header chosen":      {query: "time_column=TIMESTAMP", text: loggerFile, want: "BattV 12.5@0"},
		"not an annotation":  {text: "channel,time,n\n#default,NOON,3\n#x,NOON,\n", want: "n{channel=#default} 3@0"},
		"string table first": {text: fieldTable("string", "x") + fieldTable("double", "2"), want: "m_f 2@0", rejected: 1, says: "is a string"},
		"pivot, text first":  {text: pivotTable("string", "x") + pivotTable("double", "2"), want: "m_f 2@0", rejected: 1, says: "no numeric column"},
		"pivot, text last":   {text: pivotTable("double", "2") + pivotTable("string", "x"), want: "m_f 2@0", rejected: 1, says: "no numeric column"},

		"truncated to ms":  {text: "ts,a\n1769860800001999999,1\n", want: "a 1@0.001"},
		"months":           {text: "Month,a\n2026-02,1\n", want: "a 1@43200"},
		"month as a label": {text: "at,month,a\nNOON,2026-01,1\n", want: "a{month=2026-01} 1@0"},
		"date with hour":   {text: "time,a\n2026013001,1\n", says: "custom:2006010215"},
		"nameless series":  {text: `Time,"{i=""c""}"` + "\nNOON,1\n", says: "--metric"},
		"repeating IDs":    {text: "ts,deviceId,a\n1769860800,1,5\n1769860801,2,6\n1769860802,1,7\n", says: "--label-column"},
		"missing value":    {query: "missing_value=---", text: "time,a\nNOON,---\nNOON,---\nLATER,1.5\n", want: "a 1.5@60"},

		"table and result":     {text: "_time,table,result,n\nNOON,users,ok,1\n", want: "n{result=ok,table=users} 1@0"},
		"tags, not a result":   {text: "_time,_measurement,_field,_value,result,table\nNOON,m,f,1,ok,users\n", want: "m_f{result=ok,table=users} 1@0"},
		"unannotated result":   {text: ",result,table,_time,n\n,mean,3,NOON,1\n", want: "n 1@0"},
		"result from pandas":   {text: "result,table,_time,n\nmean,0,NOON,1\n", want: "n 1@0"},
		"reordered result":     {text: "_time,table,n,result\nNOON,2,1,_result\n", want: "n 1@0"},
		"only the table index": {text: "table,_time,_measurement,f\n2,NOON,m,1\n", want: "m_f 1@0"},
		"result in capitals":   {text: ",RESULT,TABLE,_START,_TIME,n\n,mean,0.0,NOON,NOON,1\n", want: "n 1@0"},
		"date in parts":        {text: "year,month,day,hour,a\n2026,1,31,12,1\n", says: "combine them into one column"},
		"header without time":  {text: "host,a\nx,1\n", says: "no time column found in the header in line 1"},

		"declared roles":   {text: "#datatype measurement,tag,double,boolean,ignored,dateTime:number\nm,rack,w,ok,x,at\np,1,5,true,y,1769860800\n", want: "p_w{rack=1} 5@0; p_ok{rack=1} 1@0"},
		"declared layout":  {text: "#datatype measurement,long,dateTime:2006-02-01\n#default p,,\nm,w,time\n,5,2026-01-02\n", want: "p_w 5@43200"},
		"declared format":  {text: "#datatype measurement,boolean:y:n,dateTime\nm,w,time\np,y,NOON\n", says: `"boolean:y:n"`},
		"declared zone":    {text: "#timezone -0500\ntime,a\n2026-01-31 07:00,1\n", rejected: 1, says: "--time-zone"},
		"constant":         {text: "#constant tag,dc,eu\ntime,a\nNOON,1\n", says: "--ignore-annotation"},
		"constant ignored": {query: "ignore_annotation=constant", text: "#constant tag,dc,eu\ntime,a\nNOON,1\n", want: "a 1@0"},
		"not a constant":   {text: "#constant load, run 2\ntime,a,b\nNOON,,1\n", want: "b 1@0"},
		"not a default":    {text: "#default settings,2\ntime,a,b\nNOON,,1\n", want: "b 1@0"},
		"inline types":     {text: "m|measurement,a|double,time|dateTime\np,1,NOON\n", says: "#datatype"},
		"boolean field":    {text: "#group,false,true,false\n" + pivotTable("boolean", "true"), want: "m_f 1@0"},
		"pivoted string":   {text: groupedTable, says: "string field"},
		"string skipped":   {query: "ignore_column=s", text: groupedTable + "#group,false,true,false\n" + pivotTable("long", "3"), want: "m_v{id=7} 2@0; m_f 3@0"},
		"ungrouped tags":   {text: strings.Replace(groupedTable, "true", "false", 1), want: "m_v{id=7,s=x} 2@0"},

		"data above header": {text: "NOON,1\ntime,a\nLATER,2\n", says: "line 1 looks like data"},
		"label cut off":     {text: "time,a,host\nNOON,20,x\nLATER,2\n", want: "a{host=x} 20@0", rejected: 1, says: "ends before column 3"},
		"format, truncated": {query: "format=1:time:rfc3339,2:metric:a,3:metric:b", text: "NOON,2", rejected: 1, says: "truncated"},
		"unknown clock":     {text: "date,hora,a\n2026-01-31,12:00,1\n", says: "--time-column"},
		"second clock":      {text: "date,time,a\nNOON,13:00,1\n", says: "--time-column"},
		"short year":        {text: "time,a\n26-01-31 12:00,1\n", says: "ymd, dmy or mdy"},
		"interval":          {text: "time,a\n31.01.2026 08:00-09:00,1\n", rejected: 1, says: "interval"},
		"metric for two":    {query: "metric=m", text: "time,a,b\nNOON,1,2\n", says: "--value-column"},
		"some units":        {text: "time,a\nNOON,900\nLATER,1.20 K\n", says: "mixes the units"},
		"late unit":         {text: "time,a\nNOON,1.20 K\n" + strings.Repeat("NOON,\n", SampleRows) + "LATER,900\n", want: "a 1.2@0", rejected: 1, says: `unit "K"`},
		"list of CPUs":      {text: "time,cpus,load\nNOON,\"0,1\",2.125\n", says: "--decimal"},
		"late text first":   {text: "time,a,b\n" + strings.Repeat("NOON,,\n", SampleRows) + "NOON,ERR,\nLATER,1.5,1\n", rejected: 1, says: "--value-column"},
		"late numbers":      {text: "time,a,b\nNOON,,1\n" + strings.Repeat("NOON,unavailable,\n", SampleRows) + "LATER,1.5,1\n", want: "b 1@0", rejected: 1, says: "--value-column"},
		"late label":        {text: "time,region,a\n" + strings.Repeat("NOON,NA,\n", SampleRows) + "LATER,EU,1\n", rejected: 1, says: "--label-column"},
		"zone in heading":   {text: "Time (CET),a\n2026-01-31 13:00:00,1\n", rejected: 1, says: "--time-zone"},
		"string field":      {text: "#datatype,dateTime:RFC3339,string,string,string\n,_time,_value,_field,_measurement\n,NOON,5 days,up,m\n,LATER,7,up,m\n", rejected: 2, says: "is a string"},
		"bad cell":          {text: "time,a,b\nNOON,#DIV/0!,1\nLATER,2,3\n", want: "b 1@0; b 3@60; a 2@60", rejected: 1, says: `line 2: column 2 ("a")`},
		"bad time":          {text: "time,a,b,c\nNOON,1,,\n2026-02-30,1,,3\n", want: "a 1@0", rejected: 2, says: "line 3: column 1"},
		"other decimal":     {text: "time,a\nNOON,1.5\nLATER,\"20,5\"\n", want: "a 1.5@0", rejected: 1, says: "--decimal"},
		"other unit":        {text: "ts,a\n1769860800,1\n1769860860000,2\n", want: "a 1@0", rejected: 1, says: "unix_s"},
		"open quote":        {text: "time,h,a,b\nNOON,\"x,1,2\nLATER,y,3,\n", want: "a{h=y} 3@60", rejected: 2, says: "line 2: a quote"},
		"truncated":         {text: "time,a,b\nNOON,1,2\nLATER,3", want: "a 1@0; b 2@0", rejected: 1, says: "truncated"},
		"repeated hour":     {query: "time_zone=Europe/Berlin", text: "time,a\n2025-10-26 02:30,1\n", rejected: 1, says: "occurs 2 times"},
		"unknown zone":      {text: "time,a\n2026-01-31 12:00:00 PST,1\n", rejected: 1, says: "--time-zone"},
		"second table":      {text: "time,a\nNOON,1\ntime,b\nLATER,2\n", want: "a 1@0", says: "line 3 is a header"},
		"numeric label":     {text: "time,cpu,usage\nNOON,0,10\nNOON,1,90\n", says: "--label-column"},
		"thousands":         {text: "time,a\nNOON,\"1,234\"\n", says: "--decimal"},
		"day or month":      {text: "date,a\n01/02/2026,1\n", says: "dmy or mdy"},
		"small number":      {text: "date,a\n46053.5,1\n", says: "excel"},
		"same name":         {text: "time,a (%),a\nNOON,1,2\n", says: "--column"},
		"two times":         {text: "time,date,a\nNOON,LATER,2\n", says: "--time-column"},
		"scaled units":      {text: "time,a\nNOON,900 MiB\nLATER,1.2 GiB\n", says: "mixes the units"},
		"no heading":        {text: "time,,a\nNOON,x,1\n", says: "column 2 has no heading"},
		"no values":         {text: "time,a\nNOON,x\n", says: "--value-column"},
		"not UTF-8":         {text: "time,\xe4\nNOON,1\n", says: "--encoding"},
		"unknown column":    {query: "label_column=x", text: "time,a\nNOON,1\n", says: `column "x" not found`},
		"no header, date":   {text: "NOON,1\nLATER,2\n", says: "no header row"},
	} {
		r, err := importCSV(tt.query, tt.text)
		if err != nil {
			r.examples = append(r.examples, err.Error())
		}
		said := strings.Join(r.examples, "\n")
		if got := strings.Join(r.samples, "; "); got != tt.want || r.rejected != tt.rejected || !strings.Contains(said, tt.says) || tt.says == "" && said != "" {
			t.Errorf("%s: got %q with %d rejected, want %q with %d: %s", name, got, r.rejected, tt.want, tt.rejected, said)
		}
	}
}

func TestTimeHeadings(t *testing.T) {
	for want, headings := range map[string][]string{
		"refused": {
			"(PDH-CSV 4.0) (Pacific Standard Time)(480)", "Time (US/Eastern)", "Time_EST", "time_cet", "TIME_PDT", "Time (+09:00)", "time-0500", "Time UTC+1", "time_utc_plus_2",
			"localTime", "Time WIB", "Time [Beijing]", "time_new_york", "Zeit (MESZ)", "时间（北京）", "Time America/Argentina/Salta",
			"time (UTC–5)", "time GMT＋9", "time (–05:00)", "Time ET", "time_est", "pst_time", "India Standard Time", "Time (EAT)", "Time Pacific/Wake",
			"Time (India)", "Time (China)", "Time (Germany)", "Time (UK)", "Korea Time", "Time (New Zealand)", "Time (SAMT)", "Time (AZT)", "Time (UZT)",
		},
		"warned": {
			"Fecha", "pickup_datetime", "Time (logger)", "ORDER_DATE", "PLC Time", "DB time", "ETL_date", "Time (Server)", "Timestamp (Sensor)",
			"est_arrival", "dst_time", "Date et heure", "wake_time", "Factory Time", "timestamp_tz", "china_order_date", strings.Repeat("long ", 60),
		},
		"accepted": {
			"Date/Time", "created_at", "START_TIME", "TimeStamp", "Time (UTC+00:00)", "obsTimeUtc", "Time (UTC 00:00)", "Time UTC [24h]", "Time (ISO-8601)", "Date (YYYY-MM-DD HH:MM)", "Greenwich Mean Time",
			"(PDH-CSV 4.0) (Coordinated Universal Time)(0)",
		},
	} {
		for _, heading := range headings {
			r, err := importCSV("", heading+",a\n2026-01-31 12:00,1\n")
			got := "accepted"
			if len(r.samples) == 0 && strings.Contains(fmt.Sprint(r.examples), "--time-zone") {
				got = "refused"
			} else if r.warnings != nil {
				got = "warned"
			}
			if err != nil || got != want {
				t.Errorf("%s was %s, not %s: %v", heading, got, want, err)
			}
			for query, cell := range map[string]string{"": "NOON", "time_zone=Asia/Tokyo": "2026-01-31 21:00"} {
				if r, err := importCSV(query, heading+",a\n"+cell+",1\n"); err != nil || r.warnings != nil || fmt.Sprint(r.samples) != "[a 1@0]" {
					t.Errorf("%s with a known zone: %+v, %v", heading, r, err)
				}
			}
		}
	}
}

// However late the readings start, they do not become label values.
func TestReadingsAmongPlaceholders(t *testing.T) {
	for _, placeholder := range []string{"---", "OFFLINE"} {
		for _, reading := range []string{"%d", "%d.5"} {
			for _, night := range []int{60, 600, SampleRows - 1, 3 * SampleRows} {
				text := "time,solar,grid\n" + strings.Repeat("NOON,"+placeholder+",1\n", night)
				for i := range 50 {
					text += fmt.Sprintf("LATER,"+reading+",1\n", i)
				}
				if r, err := importCSV("", text); len(r.samples) > 0 || !strings.Contains(fmt.Sprint(err), "--missing-value") {
					t.Errorf("%d times %s, then %s: %d samples, %v", night, placeholder, reading, len(r.samples), err)
				}
			}
		}
	}
	r, err := importCSV("", "time,room,a\n"+strings.Repeat("NOON,lobby,1\n", SampleRows)+strings.Repeat("NOON,101,1\nNOON,102,1\n", SampleRows))
	if err != nil || len(r.samples) != 3*SampleRows || len(r.warnings) != 1 {
		t.Errorf("a label with a few numbers: %d samples, %q, %v", len(r.samples), r.warnings, err)
	}
}

const groupedTable = "#group,false,true,true,false,false\n#datatype,dateTime:RFC3339,string,long,string,double\n,_time,_measurement,id,s,v\n,NOON,m,7,x,2\n\n"

const loggerFile = "TOA5,station\nTIMESTAMP,BattV\nTS,Volts\n,Smp\nNOON,12.5\n"

func fieldTable(kind, value string) string {
	return "#datatype,dateTime:RFC3339," + kind + ",string,string\n,_time,_value,_field,_measurement\n,NOON," + value + ",f,m\n\n"
}

func pivotTable(kind, value string) string {
	return "#datatype,dateTime:RFC3339,string," + kind + "\n,_time,_measurement,f\n,NOON,m," + value + "\n\n"
}

const influxTables = `#group,false,false,true,true,false,false,true,true,true
#datatype,string,long,dateTime:RFC3339,dateTime:RFC3339,dateTime:RFC3339,double,string,string,string
#default,_result,,,,,,,,a
,result,table,_start,_stop,_time,_value,_field,_measurement,host
,,0,NOON,LATER,NOON,20.5,temp,room,

#datatype,string,long,dateTime:RFC3339,boolean,string,string,string
#default,_result,,,,,,
,result,table,_time,_value,_field,_measurement,floor
,,1,NOON,true,open,door,1

#datatype,string,long,dateTime:RFC3339,string,string,long
,result,table,_time,_measurement,id,free
,,2,NOON,disk,7,5
`

// Wherever a file is cut into pieces, its records are the same.
func TestRecordsInPieces(t *testing.T) {
	read := func(text []byte) (all []string) {
		r := records{text: text, delimiter: ','}
		for row := new(Row); r.read(row, &Options{}); {
			all = append(all, fmt.Sprintf("%q %v", texts(row), row.Err))
		}
		return all
	}
	rng := seed.Rand(t)
	for range 20_000 {
		var text []byte
		for range rng.IntN(20) {
			text = append(text, []string{"a", " ", ",", `"`, "\n", "\r\n"}[rng.IntN(6)]...)
		}
		end, _ := NewCSV(Options{delimiter: ','}).Scan(text[:rng.IntN(len(text)+1)], true)
		if whole, parts := read(text), append(read(text[:end]), read(text[end:])...); !slices.Equal(whole, parts) {
			t.Fatalf("%q cut at %d: whole %v, in parts %v", text, end, whole, parts)
		}
	}
}

func TestZoneOutsideTimeHeading(t *testing.T) {
	for _, tt := range []struct {
		header             string
		rejected, warnings int
	}{
		{"time,a,b\nPST,degC,", 1, 0},
		{"time,a,b\n[UTC+1],[degC],", 1, 0},
		{"time,a,b\nUTC,degC,PST", 0, 0},
		{"time,a,b\nyyyy-mm-dd hh:mm,degC,\n,Avg,Smp", 0, 0},
		{"time,a,b\n[Units],degC,", 0, 1},
		{"time,a,b\n# Central heating", 0, 0},
		{"# Time zone: America/Denver\ntime,a,b", 0, 1},
		{"time,a,b\n# All times are GMT-7", 0, 1},
		{"Timezone,UTC\ntime,a,b", 0, 0},
		{"Central station\ntime,a,b", 0, 0},
		{"time,a,tz_cd", 0, 1},
	} {
		text := tt.header + "\n2026-01-31 12:00,1,EST\n"
		if r, err := importCSV("", text); err != nil || r.rejected != tt.rejected || len(r.warnings) != tt.warnings {
			t.Errorf("%q: %+v, %v", tt.header, r, err)
		}
		for query, text := range map[string]string{"time_zone=UTC": text, "": tt.header + "\nNOON,1,EST\n"} {
			if r, err := importCSV(query, text); err != nil || len(r.samples) != 1 || len(r.warnings) > 0 {
				t.Errorf("%q with a known zone: %+v, %v", tt.header, r, err)
			}
		}
	}
}

func TestDecoratedReadingsWarn(t *testing.T) {
	for format, warnings := range map[string]int{"(%d.5)": 1, "< %d.5": 1, "%d.5*": 1, "web-%d": 0, "10.0.0.%d": 0} {
		text := "time,a,b\n"
		for i := range manyWords {
			text += fmt.Sprintf("%d,1,"+format+"\n", 1769860800+i, i)
		}
		if r, err := importCSV("", text); err != nil || len(r.samples) != manyWords || len(r.warnings) != warnings {
			t.Errorf("%s: %+v, %v", format, r, err)
		}
	}
}

// numbered formats the numbers from 1 to n, and joins them with "|".
func numbered(format string, n int) string {
	cells := make([]string, n)
	for i := range cells {
		cells[i] = fmt.Sprintf(format, i+1)
	}
	return strings.Join(cells, "|")
}

func TestGuessedRoles(t *testing.T) {
	const refused = ""
	for _, tt := range []struct {
		heading, cells, first string
		warnings              int
	}{
		{"c", numbered("500.%dMiB", manyQuantities), refused, 0},
		{"c", "0B|1.5kB|" + numbered("2.%dMB", manyQuantities), refused, 0},
		{"c", numbered("1.%dMiB / 2GiB", manyQuantities), refused, 0},
		{"c", "OFFLINE|" + numbered("%d,5kWh", manyQuantities), refused, 0},
		{"rack", numbered("%dA", 45) + "|1A", "a{rack=1A} 1@0", 1},
		{"c", "20.1|NoConn|NoConn|NoConn|20.5", refused, 0},
		{"c", "Calibrating|Calibrating|Calibrating|20.5|20.7", refused, 0},
		{"c", strings.Repeat("Purging|", 11) + numbered("20.%d", manyNumbers), refused, 0},
		{"c", "OFFLINE|OFFLINE|OFFLINE|20.5|21.5", refused, 0},
		{"device_id", "1|2|1", refused, 0},
		{"device_id", "1|1|2|2", refused, 0},
		{"turbine_id", "1|2|1|2", refused, 0},
		{"customerId", "1|2|1|2", refused, 0},
		{"run_id", "1|1|2|2", "a 1@0", 1},
		{"error_id", "1|2|1|2", "a 1@0", 1},
		{"c", "500.1MiB|500.2MiB", "a{c=500.1MiB} 1@0", 1},
		{"band", "2.4GHz|2.4GHz|2.4GHz", "a{band=2.4GHz} 1@0", 1},
		{"rail", "3.3V|1.8V|5V|3.3V", "a{rail=3.3V} 1@0", 1},
		{"particle", "0.3um|0.5um|1.0um|2.5um|5.0um|10um", "a{particle=0.3um} 1@0", 1},
		{"depth", "0.5m|1.5m|2m", "a{depth=0.5m} 1@0", 1},
		{"disk", "1.92TB|3.84TB|7.68TB|1.92TB", "a{disk=1.92TB} 1@0", 1},
		{"block", "4k|8k|16k|32k|64k|128k|256k|512k|1M|2M", "a{block=4k} 1@0", 1},
		{"room", "1A|1B|1C|2A|2B|2C|3A|3B|3C|4A|4B", "a{room=1A} 1@0", 1},
		{"c", strings.Repeat(numbered("500.%dMiB", manyQuantities)+"|", 5) + "500.1MiB", refused, 0},
		{"room", numbered("%dA", 11) + "|" + numbered("%d", manyNumbers), "a{room=1A} 1@0", 1},
		{"c", "beta|beta|beta|1.1|1.2", "a{c=beta} 1@0", 1},
		{"c", "office|office|office|1.1|1.2", "a{c=office} 1@0", 1},
		{"c", "error|error|error|200|404", "a{c=error} 1@0", 1},
		{"c", "1m|5m|15m", "a{c=1m} 1@0", 1},
		{"c", "2.4GHz|5GHz", "a{c=2.4GHz} 1@0", 1},
		{"c", "2xx|4xx|1080p|1st|1.2b|1.2.3", "a{c=2xx} 1@0", 0},
		{"status_id", "0|1|0", "a 1@0", 1},
	} {
		header, rows := "time;a;"+tt.heading+"\n", ""
		cells := strings.Split(tt.cells, "|")
		for i, cell := range cells {
			rows += fmt.Sprintf("%d;1;%s\n", noon/1000+int64(i), cell)
		}
		r, err := importCSV("", header+rows)
		if tt.first != refused {
			if err != nil || len(r.samples) < len(cells) || r.samples[0] != tt.first || len(r.warnings) != tt.warnings {
				t.Errorf("%s: %+v, %v", tt.cells, r, err)
			}
			continue
		}
		if len(r.samples) > 0 || !strings.Contains(fmt.Sprint(err), "--label-column") {
			t.Errorf("%s was not refused: %+v, %v", tt.cells, r, err)
		}
		if r, err := importCSV("label_column=3", header+rows); err != nil || len(r.samples) != len(cells) || r.warnings != nil {
			t.Errorf("%s as a label: %+v, %v", tt.cells, r, err)
		}
	}
}

func TestLateReadingsWithUnits(t *testing.T) {
	for _, before := range []string{"", "---", "starting"} {
		text := "time,a,memory\n"
		for i := range SampleRows + manyQuantities {
			cell := before
			if i >= SampleRows {
				cell = fmt.Sprintf("%d.5MiB", i)
			}
			text += fmt.Sprintf("%d,1,%s\n", noon/1000+int64(i), cell)
			if i != SampleRows+1 {
				continue
			}
			if r, err := importCSV("", text); err != nil || len(r.warnings) != 1 {
				t.Errorf("two readings after %q: %q, %v", before, r.warnings, err)
			}
		}
		if _, err := importCSV("", text); !strings.Contains(fmt.Sprint(err), "attached unit") {
			t.Errorf("after %q: %v", before, err)
		}
	}
}

func TestRolesFollowTimes(t *testing.T) {
	rooms, memory, turbines := "time,room,a\n", "time,gpu,memory\n", "time,turbine_id,a\n"
	for i := range int64(100) {
		rooms += fmt.Sprintf("NOON,%dA,1\n", i)
		memory += fmt.Sprintf("%d,%d,%d.5MiB\n", noon/1000+i/2, i%2, i)
		turbines += fmt.Sprintf("%d,%d,1\n", noon/1000+i%50*2+i/50, i/50)
	}
	if r, err := importCSV("", rooms); err != nil || len(r.samples) != 100 || len(r.warnings) != 1 {
		t.Errorf("many rooms at one time: %d samples, %q, %v", len(r.samples), r.warnings, err)
	}
	if _, err := importCSV("", memory); !strings.Contains(fmt.Sprint(err), "attached unit") {
		t.Errorf("two readings at each time: %v", err)
	}
	if _, err := importCSV("", turbines); !strings.Contains(fmt.Sprint(err), "repeating IDs") {
		t.Errorf("rows sorted by their source: %v", err)
	}
}

func TestInfluxDBExtracts(t *testing.T) {
	for _, tt := range []struct {
		query, text, want string
		warnings          int
	}{
		{"", "table,_time,n\n7,NOON,1\n", "table 7@0; n 1@0", 0},
		{"", "result,table,_time,n\nmean,3,NOON,1\n", "n 1@0", 2},
		{"", "_time,result,table,n\nNOON,mean,3,1\nLATER,mean,4,2\n", "n 1@0; n 2@60", 2},
		{"", "result,_time,n\nmean,NOON,1\nmean,LATER,2\n", "n{result=mean} 1@0; n{result=mean} 2@60", 0},
		{"", "result,table,_time,n\n_result,3,NOON,1\n", "n 1@0", 0},
		{"", influxTables, "room_temp{host=a} 20.5@0; door_open{floor=1} 1@0; disk_free{id=7} 5@0", 0},
		{"", "_time,result,n\nNOON,ok,1\nNOON,failed,2\n", "n{result=ok} 1@0; n{result=failed} 2@0", 0},
		{"", "_time,result\nNOON,5\n", "result 5@0", 0},
		{"", "#group,false,true,false\n,_time,table,n\n,NOON,7,1\n", "n{table=7} 1@0", 0},
		{"label_column=result&label_column=table", "result,table,_time,n\nok,7,NOON,1\n", "n{result=ok,table=7} 1@0", 0},
	} {
		r, err := importCSV(tt.query, tt.text)
		if err != nil || strings.Join(r.samples, "; ") != tt.want || len(r.warnings) != tt.warnings {
			t.Errorf("%q: %+v, %v", tt.text, r, err)
		}
	}
}

func TestIgnoredMetricOptionWarns(t *testing.T) {
	for column, warnings := range map[string]int{"__name__": 1, "host": 0} {
		if r, err := importCSV("metric=new", "time,"+column+",value\nNOON,old,1\n"); err != nil || len(r.samples) != 1 || len(r.warnings) != warnings {
			t.Errorf("%s: %+v, %v", column, r, err)
		}
	}
}
