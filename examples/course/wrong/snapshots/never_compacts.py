"""Bug: the log is never compacted, so the disk fills up."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

import snapshots
from elections import run

snapshots.SNAPSHOT_AFTER = float("inf")
run(snapshots.Snapshots())
