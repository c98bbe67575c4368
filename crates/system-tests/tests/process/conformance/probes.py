"""The conformance probes. See probe.py for the usage."""

import os
import sys

sys.path.insert(0, os.path.dirname(__file__))
import network_probes  # noqa: F401
import system_probes  # noqa: F401
from probe import main

main()
