"""Runs the client programs of this folder, those of docs/guides/clients.md, and the tour's follower, against nodes of
their own. See `run`."""

import os
import re
import select
import subprocess
import sys
import tempfile
import time
from functools import partial

HERE = os.path.dirname(os.path.abspath(__file__))
ROOT = os.path.dirname(os.path.dirname(HERE))
sys.path.insert(0, os.path.dirname(HERE))

import failover  # noqa: E402
import go_page  # noqa: E402
import retries  # noqa: E402
import snippets  # noqa: E402
from installed import BUILT, Missing  # noqa: E402
from support.node import Node, first_port  # noqa: E402
from support.timing import DEADLINE_S  # noqa: E402

OLD = {"PYTHONPATH": os.path.join(BUILT, "redis-5")}
OTHERS = {"PYTHONPATH": os.path.join(BUILT, "others")}
DEBIAN = "/usr/bin/python3"
PROGRAMS = {  # name: (command, environment)
    "hiredis": ([os.path.join(BUILT, "hiredis")], {}),
    "ruby-redis": (["ruby", "ruby.rb"], {}),
    "phpredis": (["php", "php.php"], {}),
    "perl Redis": (["perl", "perl.pl"], {}),
    "lua-redis": (["lua5.1", "lua.lua"], {}),
    "node-redis": (["node", "node.js"], {"NODE_PATH": "/usr/share/nodejs"}),
    "redis-py of Debian": ([DEBIAN, "python.py"], {}),
    "redis-py 5": ([DEBIAN, "python.py"], OLD),
    "redis-py 7": ([sys.executable, "python.py"], {"PYTHONPATH": os.path.join(BUILT, "redis-7")}),
    "redis-py, newest": ([sys.executable, "python.py"], {}),
    "valkey": ([sys.executable, "python.py"], {**OTHERS, "LIBRARY": "valkey"}),
    "coredis": ([sys.executable, "python_coredis.py"], OTHERS),
}
# Debian's hiredis, Perl's Redis.pm and redis-lua have no TLS as they are installed.
WITHOUT_TLS = {"hiredis", "perl Redis", "lua-redis", "sierradb-client"}
# These need nothing beside what the other tests install.
QUICK = ["hiredis", "redis-py, newest"]
FOLLOWERS = {"5": (DEBIAN, OLD), "newest": (sys.executable, {})}
FRAMEWORKS = {name: ([sys.executable, "frameworks.py"], {"FRAMEWORK": name,
                                                         "PYTHONPATH": os.path.join(BUILT, "frameworks")})
              for name in ("faststream", "walrus", "redis-stream-queue", "redis-streams")}
RUST = {"sierradb-client": ([os.path.join(BUILT, "rust", "debug", "sierradb-client-test")], {})}
# Events that README's program is to print, each once.
FOLLOWED = 3000


def run_program(node, name, command, environment):
    stream = re.sub(r"\W+", "-", name)
    done = subprocess.run([*command, str(node.port), stream], cwd=HERE, env={**os.environ, **environment},
                          capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    if done.returncode != 0 or done.stdout != "ok\n":
        raise AssertionError(f"exit code {done.returncode}\n{done.stdout}{done.stderr}")


def tour_program(port):
    """The Python of docs/start/tour.md, to the letter but for the port."""
    with open(os.path.join(ROOT, "docs", "start", "tour.md"), encoding="utf-8") as file:
        program = re.search(r"^```python\n(.*?)^```$", file.read(), re.M | re.S)[1]
    assert program.count("9090") == 1, "the port stands in it once"
    return program.replace("9090", str(port))


def read_until(process, wanted, timeout=DEADLINE_S):
    """What the process has printed up to the wanted line."""
    seen = b""
    deadline = time.monotonic() + timeout
    while not seen.endswith(b"\n") or wanted not in seen.decode().splitlines():
        left = deadline - time.monotonic()
        if left <= 0 or not select.select([process.stdout], [], [], left)[0]:
            raise AssertionError(f"no line {wanted!r} after\n{seen.decode()[-2000:]}")
        data = os.read(process.stdout.fileno(), 1 << 16)
        if not data:
            raise AssertionError(f"it ended after\n{seen.decode()[-2000:]}")
        seen += data
    return seen.decode()


def follow(node, python, environment):
    """The tour's two events, the program, and then many more."""
    with node.client() as client:
        for id, name, payload in (("0-1", "OrderPlaced", '{"item":"tea","qty":2}'),
                                  ("1-1", "OrderPaid", '{"amount":12.5}')):
            client.ok("XADD", "order-17", id, "event_name", name, "payload", payload)
        with subprocess.Popen([python, "-u", "-c", tour_program(node.port)], env={**os.environ, **environment},
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
            try:
                seen = read_until(process, '2-1 OrderShipped {"carrier": "post"}')
                assert '0-1 OrderPlaced {"item":"tea","qty":2}\n' in seen, seen
                for reply in client.pipeline([("XADD", "order-17", "*", "event_name", "Later")] * FOLLOWED):
                    assert reply.endswith(b"-1")
                rest = read_until(process, f"{FOLLOWED + 2}-1 Later ").splitlines()
                assert rest == [f"{version}-1 Later " for version in range(3, FOLLOWED + 3)]
            finally:
                process.kill()


def run_page():
    """docs/guides/clients.md, and the TLS clients of docs/operate/security.md. These use Debian's libraries;
    Java and Go are left to snippets.py."""
    done = subprocess.run([sys.executable, "-m", "pytest", "-qs", "-k", "clients or security",
                           "tests/wire/test_documents.py"], cwd=ROOT, capture_output=True, text=True,
                          timeout=5 * DEADLINE_S, check=False)
    missing = set(re.findall(r"not run: no Redis client for (\w+)", done.stdout))
    if done.returncode != 0 or missing - {"java", "go"}:
        raise AssertionError(done.stdout[-4000:])


def make_certificate(folder):
    """As docs/operate/security.md says; returns the node's settings."""
    files = {"network.tls_cert_file": os.path.join(folder, "server.crt"),
             "network.tls_key_file": os.path.join(folder, "server.key")}
    cert, key = files.values()
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=sierradb", "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1",
                    "-addext", "keyUsage=critical,digitalSignature,keyCertSign", "-keyout", key, "-out", cert],
                   check=True, capture_output=True)
    return files


def attempt(name, what):
    started = time.monotonic()
    try:
        what()
    except Missing as why:
        print(f"SKIPPED {name} - {why}", flush=True)
        return "skipped"
    except (AssertionError, OSError, subprocess.SubprocessError, TimeoutError) as error:
        print(f"FAILED {name} - {type(error).__name__}: {error}", flush=True)
        return "failed"
    print(f"PASSED {name} - {time.monotonic() - started:.1f} s", flush=True)
    return "passed"


def attempt_all(*groups):
    return [attempt(name, trial) for trials in groups for name, trial in trials]


def finish(results):
    """Prints the last line, and returns the exit code."""
    passed, failed, skipped = map(results.count, ("passed", "failed", "skipped"))
    print(f"{passed} passed, {failed} failed" + (f", {skipped} skipped" if skipped else ""), flush=True)
    return 1 if failed or not results else 0


def only_failover(names):
    libraries = failover.LIBRARIES | failover.RUST
    if unknown := [name for name in names if name not in libraries]:
        sys.exit(f"unknown library {unknown[0]!r}: expected some of {list(libraries)}")
    chosen = {name: libraries[name] for name in names} or failover.LIBRARIES
    return finish(attempt_all(failover.trials(chosen, first_port(9180))))


def main():
    if sys.argv[1:2] == ["--failover"]:
        return only_failover(sys.argv[2:])
    if sys.argv[1:] == ["--examples"]:
        return finish(attempt_all(snippets.trials(), go_page.trials(first_port(9180))))
    is_rust, is_quick = "--rust" in sys.argv[1:], "--quick" in sys.argv[1:]
    programs = RUST if is_rust else {name: PROGRAMS[name] for name in QUICK} if is_quick else PROGRAMS
    followers = {} if is_rust else {"newest": FOLLOWERS["newest"]} if is_quick else FOLLOWERS
    port = first_port(9180)
    results = []
    if "hiredis" in programs:
        os.makedirs(BUILT, exist_ok=True)
        subprocess.run(["cc", "-Wall", "-Wextra", "-Werror", "-o", os.path.join(BUILT, "hiredis"),
                        os.path.join(HERE, "hiredis.c"), "-lhiredis"], check=True)
    with tempfile.TemporaryDirectory() as folder:
        files = make_certificate(folder)
        with Node(os.path.join(folder, "all"), port, {**files, "deletion.streams": "*-deleted"}) as node:
            for name, (command, environment) in (programs | (FRAMEWORKS if programs is PROGRAMS else {})).items():
                results.append(attempt(name, partial(run_program, node, name, command, environment)))
            for name in retries.SENDERS if programs is PROGRAMS else []:
                results.append(attempt(f"{name}, ECOMMIT with its own retries", partial(retries.run, node, name)))
            for name in [name for name in programs if name not in WITHOUT_TLS]:
                command, environment = programs[name]
                environment = {**environment, "CA": files["network.tls_cert_file"]}
                results.append(attempt(f"{name}, TLS",
                                       partial(run_program, node, name + "-tls", command, environment)))
        for version, (python, environment) in followers.items():
            port += 1
            with Node(os.path.join(folder, version), port) as node:
                results.append(attempt(f"the tour's follower, redis-py {version}",
                                       partial(follow, node, python, environment)))
        if programs is PROGRAMS:
            results.append(attempt("programs of docs/guides/clients.md", run_page))
            results += attempt_all(snippets.trials(), go_page.trials(port + 1))
    if not is_quick:
        libraries = failover.RUST if is_rust else failover.LIBRARIES
        results += attempt_all(failover.trials(libraries, port + 1))
    return finish(results)


if __name__ == "__main__":
    sys.exit(main())
