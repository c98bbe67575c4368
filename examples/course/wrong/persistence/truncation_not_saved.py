"""Bug: deleted entries stay on disk, and reappear after a restart (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from persistence import Persistent


class TruncationNotSaved(Persistent):
    def save_entry(self, index, entry):
        if entry is not None:
            super().save_entry(index, entry)


run(TruncationNotSaved())
