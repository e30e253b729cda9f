"""Queries a node with ADBC and InfluxDB 3's client. Arguments: address, tenant, token, HTTP URL."""

import datetime
import math
import sys

import adbc_driver_flightsql.dbapi as adbc
from influxdb_client_3 import InfluxDBClient3

address, tenant, token, url = sys.argv[1:]
first = datetime.datetime(2026, 1, 2, 3, tzinfo=datetime.timezone.utc)
tokyo = datetime.timezone(datetime.timedelta(hours=9))


def fails(call, text):
    try:
        call()
    except Exception as e:
        assert text in str(e), e
    else:
        raise AssertionError(f"no error about {text}")


for login in ({"username": "anyone", "password": token}, {"adbc.flight.sql.authorization_header": f"Bearer {token}"}):
    options = {**login, "adbc.flight.sql.rpc.call_header.database": tenant}
    with adbc.connect(f"grpc://{address}", db_kwargs=options, autocommit=True) as connection, connection.cursor() as c:
        c.execute("SELECT time, value, dc, 'nan'::double FROM cpu WHERE host = ? AND time > ? ORDER BY time LIMIT ?", ("b", first.astimezone(tokyo), 1))
        [(time, value, dc, nan)] = c.fetchall()
        assert (time, value, dc) == (first + datetime.timedelta(seconds=30), 101, None) and math.isnan(nan)
        fails(lambda: c.execute("FROM nothing"), "does not exist")
        c.execute("FROM range(9999999) a, range(9999999) b")
        c.adbc_cancel()
        fails(c.fetch_arrow_table, "ancel")
        assert connection.adbc_get_info()["vendor_name"] == "Herringbone"
        assert {"time", "value", "dc", "host"} <= set(connection.adbc_get_table_schema("cpu").names)
        assert "'table_name': 'cpu'" in str(connection.adbc_get_objects().read_all().to_pylist())

with InfluxDBClient3(host=f"http://{address}", database=tenant, token=token) as client:
    frame = client.query("SELECT time, value, dc FROM cpu WHERE host = $host ORDER BY time", mode="pandas", query_parameters={"host": "b"})
    assert list(frame["value"]) == list(range(100, 108)) and frame["time"][0] == first and frame["dc"].isna().all(), frame
    fails(lambda: client.query("SHOW MEASUREMENTS", language="influxql"), "not supported")

# One client writes and queries. Its database is a label in writes, and the tenant in queries.
with InfluxDBClient3(host=url, query_port_overwrite=int(address.rpartition(":")[2]), database="prod", token=token) as client:
    client.write(f"only_{tenant} value=7")  # This table exists, and other clients check the list of tables.
    statement = f"SELECT value FROM only_{tenant} WHERE \"db\" = 'prod'"
    fails(lambda: client.query(statement), f'set it to "{tenant}"')
    assert client.query(statement, database=tenant)["value"].to_pylist() == [7]
