"""A real redis-server, to compare with. Debian's package redis-tools holds the program without starting a service."""

import os
import re
import shutil
import subprocess

from .node import wait_for
from .resp import Client


def redis_version():
    """Of the redis-server on the PATH, as (major, minor); (0, 0): there is none."""
    if not shutil.which("redis-server"):
        return 0, 0
    said = subprocess.run(["redis-server", "--version"], capture_output=True, text=True, check=False).stdout
    found = re.search(r"v=(\d+)\.(\d+)", said)
    return (int(found[1]), int(found[2])) if found else (0, 0)


class RedisServer:
    """Keeps nothing on disk. folder: where it may put a link to its program."""

    def __init__(self, folder, port, *options):
        program = os.path.join(folder, "redis-server")
        os.symlink(shutil.which("redis-server") or shutil.which("redis-check-rdb"), program)
        self.port = port
        self.process = subprocess.Popen([program, "--port", str(port), "--bind", "127.0.0.1", "--save", "", *options],
                                        cwd=folder, stdout=subprocess.DEVNULL)
        wait_for("redis-server answers", self.answers)

    def answers(self):
        try:
            with self.client(None) as client:
                return client.cmd("PING") == b"PONG"
        except OSError:
            return False

    def client(self, hello=3, **options):
        return Client(self.port, hello, **options)

    def stop(self):
        self.process.kill()
        self.process.wait()
