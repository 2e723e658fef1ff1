"""Kills the HA agent once it is stepping down and /proc/drbd contains the argument.

It creates /run/agent-killed if the step-down was still unfinished after the kill.
"""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

MARKER = Path("/run/mfs-ha/stepping-down")

agent = int(subprocess.check_output(["systemctl", "show", "-p", "MainPID", "--value", "mfs-ha"]))
assert agent > 0, "the agent is not running"
os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(99))

while not (MARKER.exists() and sys.argv[1] in Path("/proc/drbd").read_text()):
    time.sleep(0.02)

os.kill(agent, signal.SIGKILL)
if MARKER.exists():
    Path("/run/agent-killed").touch()
