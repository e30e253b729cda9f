"""Queries a node with one PostgreSQL client. Arguments: a function of this file, address, tenant, token."""

import asyncio
import datetime
import decimal
import sys
import tempfile

client, address, tenant, token = sys.argv[1:]
url = f"postgresql://anyone:{token}@{address}/{tenant}"
first = datetime.datetime(2026, 1, 2, 3, tzinfo=datetime.timezone.utc)
QUERY = "SELECT time, value, dc FROM cpu WHERE host = 'b' ORDER BY time LIMIT 2"
ROWS = [(first, 100, None), (first + datetime.timedelta(seconds=30), 101, None)]


def equal(got, want):
    assert got == want, f"got {got!r}, want {want!r}"


async def asyncpg_pool():
    import asyncpg

    async with asyncpg.create_pool(url, min_size=1, max_size=2) as pool:
        equal([tuple(row) for row in await pool.fetch(QUERY)], ROWS)
        equal(await pool.fetchval("SELECT count(*) FROM cpu WHERE value > $1::int AND time >= $2::date", 100, first.date()), 7)
        equal(await pool.fetchval("SELECT count(*) FROM cpu WHERE value = ANY($1::numeric[])", [decimal.Decimal(1), 2]), 2)
        equal(await pool.fetchval("SELECT list(time) FROM cpu WHERE time = ANY($1::timestamptz[])", [first]), [first, first])
        async with pool.acquire() as c, c.transaction():
            equal([tuple(row) async for row in c.cursor(QUERY, prefetch=1)], ROWS)


async def sqlalchemy_async():
    import sqlalchemy
    from sqlalchemy.ext.asyncio import create_async_engine

    engine = create_async_engine(url.replace("postgresql", "postgresql+asyncpg", 1))
    async with engine.connect() as c:
        cpu = await c.run_sync(lambda sync: sqlalchemy.Table("cpu", sqlalchemy.MetaData(), autoload_with=sync))
        query = sqlalchemy.select(cpu.c.time, cpu.c.value, cpu.c.dc).where(cpu.c.value > 99.5, cpu.c.time >= first).order_by(cpu.c.time).limit(2)
        equal([tuple(row) async for row in await c.stream(query)], ROWS)
    await engine.dispose()


def django_orm():
    import django
    from django.conf import settings
    from django.db import models

    host, port = address.split(":")
    database = {"ENGINE": "django.db.backends.postgresql", "HOST": host, "PORT": port, "NAME": tenant, "USER": "anyone", "PASSWORD": token}
    settings.configure(DATABASES={"default": {**database, "TIME_ZONE": "Asia/Tokyo"}})
    django.setup()

    class Sample(models.Model):
        time = models.DateTimeField(primary_key=True)
        value = models.FloatField()
        metric = models.TextField(db_column="__name__")
        host = models.TextField()
        dc = models.TextField()

        class Meta:
            app_label, db_table = "metrics", "samples"

    for lookup, text in {"contains": "y_a", "istartswith": "ONLY_", "regex": "^on", "iregex": "LY"}.items():
        found = Sample.objects.filter(**{f"metric__{lookup}": text}).values_list("metric", flat=True).distinct()
        equal((list(found), found.all().count()), (["only_a"], 1))  # Another client may be adding a sample.
    equal(list(Sample.objects.filter(host="b").order_by("time").values_list("time", "value", "dc")[:2].iterator(chunk_size=1)), ROWS)


def polars_uri():
    import polars

    equal(polars.read_database_uri(QUERY, url).rows(), ROWS)


def adbc_postgresql():
    from adbc_driver_postgresql import dbapi

    with dbapi.connect(url) as connection, connection.cursor() as c:
        c.execute(QUERY)
        equal(c.fetchall(), ROWS)
        c.execute(QUERY.replace("'b'", "$1"), ("b",))
        equal(c.fetchall(), ROWS)


def duckdb_postgres():
    import duckdb
    import duckdb_extensions

    with tempfile.TemporaryDirectory() as directory:
        c = duckdb.connect(config={"extension_directory": directory, "autoinstall_known_extensions": False})
        duckdb_extensions.import_extension("postgres_scanner", con=c)
        c.execute(f"LOAD postgres_scanner; ATTACH '{url}' AS h (TYPE postgres, READ_ONLY); USE h")
        equal(c.execute(QUERY).fetchall(), ROWS)
        equal(c.execute("SELECT count(*) FROM cpu").fetchall(), [(16,)])


if coroutine := globals()[client]():
    asyncio.run(coroutine)
