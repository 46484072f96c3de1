"""Each file in cases/ has a script, its plan and its output.

With UPDATE=1, the files get what the program prints now.
"""

import os
import unittest

from engines import HERE, attempt

CASES = HERE / "cases"


def printed(script: str, *options: str) -> str:
    ended = attempt((CASES / "tables.sql").read_text() + script, "--parallelism=1", *options)
    return ended.stdout + ended.stderr


class Cases(unittest.TestCase):
    def test_plans_and_output(self) -> None:
        for case in sorted(CASES.glob("*.case")):
            script = case.read_text().partition("-- plan\n")[0]
            found = f"{script}-- plan\n{printed(script, '--plan')}-- output\n{printed(script)}"

            if os.environ.get("UPDATE"):
                case.write_text(found)
            with self.subTest(case.name):
                self.assertEqual(found, case.read_text())
