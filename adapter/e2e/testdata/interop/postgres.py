"""Queries a node with psycopg, SQLAlchemy and pandas. Arguments: address, tenant, token."""

import datetime
import decimal
import math
import sys
import threading

import pandas
import psycopg
import sqlalchemy

address, tenant, token = sys.argv[1:]
target = f"anyone:{token}@{address}/{tenant}"
first = datetime.datetime(2026, 1, 2, 3, tzinfo=datetime.timezone.utc)
tokyo = datetime.timezone(datetime.timedelta(hours=9))


def fails(connection, statement, error):
    try:
        connection.execute(statement)
    except error:
        connection.rollback()
    else:
        raise AssertionError(f"{statement} did not raise {error}")


with psycopg.connect(f"postgresql://{target}") as c:
    for binary in (False, True):
        row = c.execute(
            "SELECT time, value, dc, 'nan'::double FROM cpu WHERE host = ANY(%s::text[]) AND time > %s AND value > %s ORDER BY time LIMIT %s",
            (["b"], first.astimezone(tokyo), 0.5, 1), binary=binary, prepare=True,
        ).fetchone()
        assert row[:3] == (first + datetime.timedelta(seconds=30), 101, None) and math.isnan(row[3]), row
        values = (first.date(), datetime.timedelta(days=1, seconds=2), b"\x00\xff", True, "é'", [1, None], first.replace(tzinfo=None))
        row = c.execute("SELECT %s, %s, %s, %s, %s, %s, %s, sum(2), MAP {'a': 'b'}", values, binary=binary).fetchone()
        assert row == (*values, decimal.Decimal(2), {"a": "b"}), row
        assert c.execute("SELECT %b", (decimal.Decimal("-1.25"),), binary=binary).fetchone() == (-1.25,)
    c.execute("SET TIME ZONE 'Asia/Tokyo'")
    time = c.execute("SELECT min(time) FROM cpu").fetchone()[0]
    assert time == first and time.hour == 12, time
    fails(c, "SELECT * FROM nothing", psycopg.errors.UndefinedTable)
    fails(c, "DELETE FROM cpu WHERE true", psycopg.errors.ReadOnlySqlTransaction)

    finished = threading.Event()

    def cancel():
        while not finished.wait(0.2):
            c.cancel_safe()

    canceller = threading.Thread(target=cancel, daemon=True)
    canceller.start()
    fails(c, "SELECT max(hash(a.range + b.range)) FROM range(9999999) a, range(9999999) b", psycopg.errors.QueryCanceled)
    finished.set()
    canceller.join()

engine = sqlalchemy.create_engine(f"postgresql+psycopg://{target}")
inspector = sqlalchemy.inspect(engine)
assert "public" in inspector.get_schema_names()
assert sorted(inspector.get_table_names()) == ["cpu", "exemplars", "only_a", "samples"]
assert inspector.get_view_names() == [] and not inspector.has_table("nothing")
cpu = sqlalchemy.Table("cpu", sqlalchemy.MetaData(), autoload_with=engine)
types = {column.name: str(column.type) for column in cpu.columns}
assert types == {"time": "TIMESTAMP", "value": "DOUBLE PRECISION", "dc": "TEXT", "host": "TEXT"} and cpu.c.time.type.timezone, types
frame = pandas.read_sql(sqlalchemy.select(cpu).where(cpu.c.host == "a", cpu.c.time >= first).order_by(cpu.c.time).limit(3), engine)
assert list(frame["value"]) == [0, 1, 2] and frame["time"][0] == first, frame
assert len(pandas.read_sql_table("cpu", engine)) == 16
