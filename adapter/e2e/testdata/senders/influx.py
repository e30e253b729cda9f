"""The first argument names the package. Only influxdb-client batches and retries. The others raise, as an application would log."""

import sys
from urllib.parse import urlsplit

package, url = sys.argv[1:]
if package == "influxdb":
    from influxdb import InfluxDBClient

    client = InfluxDBClient(urlsplit(url).hostname, urlsplit(url).port, database="d")

    def write(lines):
        client.write_points(lines, protocol="line")
elif package == "influxdb-client":
    from influxdb_client import InfluxDBClient, WriteOptions

    client = InfluxDBClient(url, token="token", org="org")
    api = client.write_api(WriteOptions(flush_interval=200))

    def write(lines):
        api.write("d", record=lines)
else:
    from influxdb_client_3 import InfluxDBClient3

    write = InfluxDBClient3(host=url, token="token", database="d").write

for batch in sys.stdin:
    try:
        write(batch.strip().split(";"))
    except Exception as error:
        print(repr(error), flush=True)
