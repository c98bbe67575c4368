"""Bug: saves are never synced, so they survive a crash but not a power loss."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import node, run
from persistence import Persistent

node.sync = lambda: None
run(Persistent())
