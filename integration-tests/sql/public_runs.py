"""Runs the cookbook's recipes with generated input until they print rows."""

import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import corpora
from engines import SQL, folder, saved
from public_scripts import OFFLINE, obstacles

# Some recipes have windows of ten minutes.
RECIPE_SECONDS = 700
GENERATED = {"faker", "datagen", "print", "blackhole"}


def prints_rows(script: str) -> str:
    # A recipe that discards its rows shows them here.
    script = script.replace("'blackhole'", "'print'")
    output, errors = folder() / "rows", folder() / "errors"
    command = [*OFFLINE, SQL, saved(script), "--format=json", "--parallelism=2", "--source-rate=50"]
    deadline = time.monotonic() + RECIPE_SECONDS

    with output.open("w") as rows, errors.open("w") as log, subprocess.Popen(command, stdout=rows, stderr=log) as job:
        while job.poll() is None and not output.stat().st_size and time.monotonic() < deadline:
            time.sleep(0.2)
        job.kill()
    return "ok" if output.stat().st_size else f"NO ROWS {errors.read_text()[-300:]}"


def run_recipes(root: Path) -> dict[str, str]:
    recipes = {
        Path(name).name: script
        for name, script in corpora.find(root)["cookbook"].items()
        if set(re.findall(r"'connector'\s*=\s*'([^']*)'", script)) <= GENERATED and not obstacles(script)
    }
    with ThreadPoolExecutor(len(recipes)) as pool:
        return dict(zip(recipes, pool.map(prints_rows, recipes.values()), strict=True))


if __name__ == "__main__":
    outcomes = run_recipes(Path(sys.argv[1]).resolve())
    print(*(f"{name}: {outcome}" for name, outcome in outcomes.items()), sep="\n")
    sys.exit(set(outcomes.values()) != {"ok"})
