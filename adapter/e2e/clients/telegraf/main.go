// Command telegraf passes standard input to one of Telegraf's InfluxDB outputs, through the buffer that its agent uses.
// See testdata/senders/README.md.
//
// Usage: telegraf OUTPUT URL
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/influxdata/telegraf"
	"github.com/influxdata/telegraf/config"
	"github.com/influxdata/telegraf/metric"
	_ "github.com/influxdata/telegraf/plugins/outputs/influxdb"
	_ "github.com/influxdata/telegraf/plugins/outputs/influxdb_v2"
	_ "github.com/influxdata/telegraf/plugins/outputs/influxdb_v3"
)

func main() {
	database := map[string]string{"influxdb": "database", "influxdb_v2": "bucket", "influxdb_v3": "database"}[os.Args[1]]
	c := config.NewConfig()
	check(c.LoadConfigData(fmt.Appendf(nil, "[[outputs.%s]]\nurls = [%q]\n%s = 'd'\n", os.Args[1], os.Args[2], database), "telegraf.conf"))
	output := c.Outputs[0]
	check(output.Init())
	check(output.Connect())
	go func() {
		for range time.Tick(200 * time.Millisecond) {
			if err := output.Write(); err != nil {
				log.Print(err)
			}
		}
	}()
	input := bufio.NewScanner(os.Stdin)
	for input.Buffer(nil, 1<<20); input.Scan(); {
		for line := range strings.SplitSeq(input.Text(), ";") {
			output.AddMetric(parse(line))
		}
	}
}

func parse(line string) telegraf.Metric {
	parts := strings.Fields(strings.NewReplacer(",n=", " ", "value=", "").Replace(line))
	var value any = parts[2]
	if number, err := strconv.ParseFloat(parts[2], 64); err == nil {
		value = number
	}
	nanoseconds, err := strconv.ParseInt(parts[3], 10, 64)
	check(err)
	return metric.New(parts[0], map[string]string{"n": parts[1]}, map[string]any{"value": value}, time.Unix(0, nanoseconds))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
