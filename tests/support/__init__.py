"""What the Python tests share."""

import os
import sys
import tempfile

if sys.version_info < (3, 14):
    sys.exit(f"error: the tests need Python 3.14, and this is {sys.version.split()[0]}: use deploy/python")

# Nodes keep their sockets in their data directories, and a socket's path holds 107 bytes. So do those of Chromium and
# PostgreSQL. A longer TMPDIR leaves no room for them.
TMPDIR_LEN_MAX = len("/var/tmp")

if len(tempfile.gettempdir()) > TMPDIR_LEN_MAX:
    tempfile.tempdir = os.environ["TMPDIR"] = "/tmp"
