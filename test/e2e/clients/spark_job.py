"""Writes, overwrites and queries a partitioned Parquet table through S3A."""

from pyspark.sql import SparkSession
from pyspark.sql.functions import col, sum

ROWS = 200_000
spark = SparkSession.builder.getOrCreate()
table = "s3a://spark/events"


def write(start, end, mode):
    spark.range(start, end).withColumn("day", col("id") % 4).write.partitionBy("day").parquet(table, mode=mode)


def expect_ids(ids):
    events = spark.read.parquet(table)
    assert events.count() == len(ids)
    assert events.select(sum("id")).first()[0] == (ids[0] + ids[-1]) * len(ids) // 2
    assert events.where("day = 3").count() == len(ids) // 4


write(0, ROWS, "error")
write(ROWS, 2 * ROWS, "append")
expect_ids(range(2 * ROWS))
write(0, 100, "overwrite")
expect_ids(range(100))
