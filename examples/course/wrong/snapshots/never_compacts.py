"""Bug: the log is never compacted, so the disk fills up."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from persistence import Persistent

run(Persistent())
