"""Chooses the slow steps of CI: the required ones, and then those that fit, with the most urgent first."""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from changes import Changes
from parts import LANES, Build, Part, Stage

# No step starts that is expected to end later than this. CI must end within 80 minutes, and the rest is for steps that
# take longer than recorded.
BUDGET_SECONDS = 72 * 60

# The share of two cores that a part of Stage.CHECKS uses. Compilers get the rest meanwhile.
CHECKS_SHARE = 0.35


def by_urgency(parts: Iterable[Part], history: Sequence[Changes], commit: str) -> list[Part]:
    """Sorts parts by the newest commit in `history` that concerns them, and equal ones by the commit's hash."""

    def urgency(part: Part) -> tuple[bool, int, bytes]:
        age = next((age for age, changes in enumerate(history) if changes.concern(part)), len(history))
        return not part.is_required, age, hashlib.sha256(f"{commit} {part.name}".encode()).digest()

    return sorted(parts, key=urgency)


def recorded_seconds(parts: Sequence[Part], built: Iterable[Build] = ()) -> float:
    """Returns the time of parts that run in one round, with those of their builds that are still missing."""
    builds = {build for part in parts for build in part.builds}.difference(built)
    in_turn = sum(build.seconds for build in builds) + sum(part.seconds for part in parts if part.stage not in LANES)

    checks = sum(part.seconds for part in parts if part.stage == Stage.CHECKS)
    compilers = sum(part.seconds for part in parts if part.stage in LANES) - checks
    return in_turn + max(checks, compilers + CHECKS_SHARE * checks)


@dataclass
class Queue:
    """Hands out parts in rounds. A round often ends early, which leaves time for another."""

    waiting: list[Part]
    # The time that this machine takes for a recorded second.
    slowness: float
    built: set[Build] = field(default_factory=set)

    def take_round(self, elapsed_seconds: float) -> list[Part]:
        """Removes and returns the most urgent parts that are expected to end in time."""

        def fit(parts: list[Part]) -> bool:
            return elapsed_seconds + self.slowness * recorded_seconds(parts, self.built) <= BUDGET_SECONDS

        taken: list[Part] = []
        for part in self.waiting:
            if part.is_required or fit([*taken, part]):
                taken.append(part)
            elif fit([part]):
                # It fits if this round ends early, so less urgent parts must not use up its time.
                break

        self.built.update(build for part in taken for build in part.builds)
        self.waiting = [part for part in self.waiting if part not in taken]
        return taken

    def left_out(self) -> list[str]:
        """Returns the lines that name the parts which have not run."""
        return [f"NOT RUN: {part.name}; `make test SUITE={part.name}` runs it" for part in self.waiting]
