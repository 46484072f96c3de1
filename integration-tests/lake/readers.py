"""Runs a piece of Python beside other readers and writers of lakes. AWS_ENDPOINT and CATALOG name the servers."""
# mypy: disable-error-code="import-not-found, import-untyped"

import json
import os
import sys
from typing import Any

import pyarrow as pa
import pyarrow.csv
import pyarrow.fs
import pyarrow.parquet as pq

s3 = pa.fs.S3FileSystem(endpoint_override=os.environ["AWS_ENDPOINT"], region="us-east-1")


def catalog() -> Any:
    # The import takes a second, and tests of files don't need it.
    from pyiceberg.catalog.rest import RestCatalog

    store = {"s3.endpoint": os.environ["AWS_ENDPOINT"], "s3.region": "us-east-1"}
    return RestCatalog("lake", uri=os.environ["CATALOG"], **store)


def files(location: str) -> list[Any]:
    """Returns the rows of each visible file in FORMAT=PATH."""
    kind, path = location.split("=", 1)
    store = s3 if path.startswith("s3://") else pa.fs.LocalFileSystem()
    found = store.get_file_info(pa.fs.FileSelector(path.removeprefix("s3://"), recursive=True))
    read = pa.csv.read_csv if kind == "csv" else lambda file: pq.ParquetFile(file).read()
    return [read(store.open_input_file(file.path)) for file in found if file.is_file and file.base_name[0] != "."]


def ids(location: str) -> list[int]:
    """Returns the ids of all rows in FORMAT=PATH or iceberg=TABLE."""
    kind, name = location.split("=", 1)
    if kind == "iceberg":
        parts = [catalog().load_table(name).scan(selected_fields=("id",)).to_arrow()]
    else:
        parts = files(location)
    return [number for part in parts for number in part["id"].to_pylist()]


def put(path: str, *numbers: int) -> None:
    """Writes the rows with these ids as Parquet, into the bucket if the path begins with its name."""
    rows = pa.table({"id": numbers, "part": [0] * len(numbers), "text": ["a"] * len(numbers)})
    if not path.startswith("lake/"):
        os.makedirs(os.path.dirname(path), exist_ok=True)
    pq.write_table(rows, path, filesystem=s3 if path.startswith("lake/") else None)


def show(value: object) -> None:
    print(json.dumps(value, default=str), flush=True)


exec(sys.argv[1])
# Arrow's threads sometimes abort an orderly exit.
os._exit(0)
