"""Commits to one Delta table through two nodes at once. Only conditional writes keep the commits apart."""

import os
from concurrent.futures import ThreadPoolExecutor

import pyarrow
from deltalake import DeltaTable, write_deltalake

TABLE = "s3://delta/events"
WRITERS = 4
COMMITS = 5
ROWS = 1000
nodes = [{}, {"AWS_ENDPOINT_URL": os.environ["OTHER_ENDPOINT"]}]


def append(batch, options):
    ids = range(batch * ROWS, (batch + 1) * ROWS)
    write_deltalake(TABLE, pyarrow.table({"id": ids}), mode="append", storage_options=options)


def run_writer(writer):
    for commit in range(COMMITS):
        append(1 + writer * COMMITS + commit, nodes[writer % 2])


def read_ids(version=None):
    table = DeltaTable(TABLE, version=version, storage_options=nodes[1])
    return sorted(table.to_pyarrow_table()["id"].to_pylist())


append(0, nodes[0])
with ThreadPoolExecutor(WRITERS) as pool:
    list(pool.map(run_writer, range(WRITERS)))
all_ids = list(range((1 + WRITERS * COMMITS) * ROWS))
assert DeltaTable(TABLE).version() == WRITERS * COMMITS
assert read_ids() == all_ids
assert read_ids(version=0) == all_ids[:ROWS]

table = DeltaTable(TABLE)
table.optimize.compact()
removed = table.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)
assert len(removed) == 1 + WRITERS * COMMITS
assert read_ids() == all_ids
