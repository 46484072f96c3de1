"""Chooses the slow steps of CI: the required ones, and then those that fit, with the most urgent first."""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from changes import Changes
from parts import Build, Part

# No step starts that is expected to end later than this. CI must end within 80 minutes, and the rest is for steps that
# take longer than recorded.
BUDGET_SECONDS = 72 * 60


def by_urgency(parts: Iterable[Part], history: Sequence[Changes], commit: str) -> list[Part]:
    """Sorts parts by the newest commit in `history` that concerns them. The commit's hash orders those that are equal."""

    def urgency(part: Part) -> tuple[bool, int, bytes]:
        age = next((age for age, changes in enumerate(history) if changes.concern(part)), len(history))
        return not part.is_required, age, hashlib.sha256(f"{commit} {part.name}".encode()).digest()

    return sorted(parts, key=urgency)


@dataclass
class Queue:
    """Hands out parts in rounds. Those of a round share the machine, so they usually leave time for another round."""

    waiting: list[Part]
    # The time that this machine takes for a recorded second.
    slowness: float
    built: set[Build] = field(default_factory=set)

    def expected_seconds(self, part: Part) -> float:
        builds = sum(build.seconds for build in part.builds if build not in self.built)
        return (part.seconds + builds) * self.slowness

    def take_round(self, elapsed_seconds: float) -> list[Part]:
        """Removes and returns the parts that would end in time, even if they ran one after the other."""
        taken = []
        end = elapsed_seconds
        for part in self.waiting:
            seconds = self.expected_seconds(part)
            if part.is_required or end + seconds <= BUDGET_SECONDS:
                taken.append(part)
                end += seconds
                self.built.update(part.builds)

        self.waiting = [part for part in self.waiting if part not in taken]
        return taken

    def left_out(self) -> list[str]:
        """Returns the lines that name the parts which have not run."""
        return [f"NOT RUN: {part.name}; `make test SUITE={part.name}` runs it" for part in self.waiting]
