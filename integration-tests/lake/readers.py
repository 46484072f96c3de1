"""Runs a piece of Python beside other readers and writers of lakes. AWS_ENDPOINT and CATALOG name the servers."""
# mypy: disable-error-code="import-not-found, import-untyped"

import json
import os
import subprocess
import sys
import urllib.request
from pathlib import Path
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


def rest(path: str, body: object = None) -> Any:
    """Sends a request about namespaces to the catalog, for what pyiceberg can't do."""
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"{os.environ['CATALOG']}/v1/namespaces{path}", data, {"Content-Type": "application/json"})
    return json.load(urllib.request.urlopen(request))


def metadata(table: str) -> Any:
    return rest("/" + table.replace(".", "/tables/"))["metadata"]


def stored(table: str) -> list[str]:
    """Returns the paths of all files in the folder of a table."""
    folder = pa.fs.FileSelector(metadata(table)["location"].removeprefix("s3://"), recursive=True)
    return [file.path for file in s3.get_file_info(folder) if file.is_file]


def orphans(name: str) -> list[str]:
    """Returns the files in the folder of a table that no snapshot has, except for its metadata."""
    table = catalog().load_table(name)
    used = {snapshot.manifest_list for snapshot in table.snapshots()}
    manifests = {manifest.manifest_path: manifest for snapshot in table.snapshots() for manifest in snapshot.manifests(table.io)}
    for path, manifest in manifests.items():
        used |= {path, *(entry.data_file.file_path for entry in manifest.fetch_manifest_entry(table.io))}
    return [path for path in stored(name) if f"s3://{path}" not in used and not path.endswith(".metadata.json")]


def java(table: str, *columns: str) -> str:
    """Returns some columns as Java reads them, with spaces between all values. The first one is a number, and orders the rows."""
    Path("table.metadata.json").write_text(json.dumps(metadata(table)))
    for path in stored(table):
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_bytes(s3.open_input_file(path).read())

    program = Path(__file__).with_name("Rows.java")
    rows = subprocess.check_output(["java", "-XX:TieredStopAtLevel=1", program, *columns], text=True).splitlines()
    return " ".join(sorted(rows, key=lambda row: int(row.split()[0])))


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


exec(sys.argv[1])  # noqa: S102 - each test brings its own statements
# Arrow's threads sometimes abort an orderly exit.
os._exit(0)
