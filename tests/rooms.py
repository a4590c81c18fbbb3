"""Which folder may include headers of which others, and that no files use each other in a circle.

tests/tidy.py runs both checks."""

import collections
import os
import re

# Folder or file -> whose headers it may include: folders, or single headers. Its own it always may; those of common and
# proto all may but common itself.
ROOMS = {
    "common": "",
    "common/cli": "",
    "proto": "",
    "proto/client": "",

    "netd/resp": "",
    "netd/env": "",
    "netd/discovery": "netd/env",
    "netd/peers": "netd/env netd/discovery",
    "netd/routing": "netd/env",
    "netd/order": "netd/routing",
    "netd/transactions": "netd/routing",
    "netd/users": "",
    "netd/subscriptions": "netd/order netd/routing netd/resp",
    "netd/cluster": "netd/routing netd/peers",
    "netd/tls": "",
    "netd/clients": "netd/env netd/tls netd/users netd/subscriptions netd/routing netd/resp",
    "netd/commands": "netd/services.h netd/clients netd/users netd/subscriptions netd/cluster netd/order"
                     " netd/transactions netd/routing netd/resp"
                     " netd/commands/args netd/commands/exec/exec.h netd/commands/groups/work.h"
                     " netd/commands/order/ordered.h netd/commands/commit/commit.h",
    "netd/commands/args": "netd/commands/args.h netd/order netd/resp/entry.h",
    "netd/commands/groups": "netd/commands netd/commands/args netd/resp",
    "netd/commands/exec": "netd/commands netd/commands/args netd/commands/groups/acks.h",
    "netd/commands/commit": "netd/commands netd/commands/args netd/commands/exec/exec.h",
    "netd/commands/order": "netd/commands netd/commands/args netd/order",
    "netd": "netd/commands netd/clients netd/subscriptions netd/cluster netd/order netd/routing netd/peers netd/resp"
            " netd/transactions netd/env",

    "bucketd/core/log": "bucketd/core/env.h",
    "bucketd/core/pager": "bucketd/core/env.h",
    "bucketd/core/index": "bucketd/core/env.h bucketd/core/log bucketd/core/pager",
    "bucketd/core/merges": "bucketd/core/env.h",
    "bucketd/core/runs": "bucketd/core/env.h bucketd/core/deletion bucketd/core/index bucketd/core/log"
                         " bucketd/core/merges",
    "bucketd/core/tables": "bucketd/core/env.h bucketd/core/index bucketd/core/log bucketd/core/merges",
    "bucketd/core/scan": "bucketd/core/deletion bucketd/core/index bucketd/core/log bucketd/core/pager"
                         " bucketd/core/runs bucketd/core/tables",
    "bucketd/core/raft": "bucketd/core/env.h bucketd/core/log",
    "bucketd/core/deletion": "bucketd/core/index bucketd/core/log",
    "bucketd/core/repair": "bucketd/core/env.h bucketd/core/deletion bucketd/core/holds bucketd/core/index"
                           " bucketd/core/log bucketd/core/runs bucketd/core/tables",
    "bucketd/core/timers": "bucketd/core/log",
    "bucketd/core/groups": "bucketd/core/env.h bucketd/core/log"
                           " bucketd/core/index/segment_files.h bucketd/core/timers",
    "bucketd/core/derived": "bucketd/core/deletion bucketd/core/groups bucketd/core/holds bucketd/core/index"
                            " bucketd/core/log",
    "bucketd/core/holds": "bucketd/core/env.h bucketd/core/log"
                          " bucketd/core/index/segment_files.h",
    "bucketd/core/events": "bucketd/core/env.h bucketd/core/raft bucketd/core/groups"
                           " bucketd/core/scan bucketd/core/deletion bucketd/core/index bucketd/core/log"
                           " bucketd/core/derived bucketd/core/holds",
    "bucketd/core/search": "bucketd/core/events/events.h bucketd/core/events/commit.h bucketd/core/index"
                           " bucketd/core/log bucketd/core/scan",
    "bucketd/core/consumers": "bucketd/core/events/events.h bucketd/core/events/evicted.h bucketd/core/events/skips.h"
                              " bucketd/core/groups",
    "bucketd/core/write": "bucketd/core/consumers/consumers.h bucketd/core/events/ack_floor.h bucketd/core/log"
                          " bucketd/core/timers/ages.h"
                          " bucketd/core/events/evicted.h",
    "bucketd/core/split": "bucketd/core/events/events.h bucketd/core/events/requests.h bucketd/core/groups"
                          " bucketd/core/log",
    "bucketd/core/transactions": "bucketd/core/write/write.h bucketd/core/log",
    # It keeps its place among the events, but drives the folders that build on them.
    "bucketd/core/events/append.h": "bucketd/core/transactions/transactions.h bucketd/core/write/read_ahead.h",
    "bucketd/core": "bucketd/core/search bucketd/core/events bucketd/core/raft bucketd/core/repair bucketd/core/groups"
                    " bucketd/core/scan bucketd/core/index bucketd/core/log bucketd/core/holds bucketd/core/tables"
                    " bucketd/core/split",
    "bucketd": "bucketd/core bucketd/core/log",
    "bucketd/readonly": "bucketd/core/env.h bucketd/core/log",

    "supervisor/node": "bucketd/core/log bucketd/disk_posix.h proto/client/control.h",
    "supervisor/node/upgrade.c": "bucketd/core/groups/file.h bucketd/core/log bucketd/disk_posix.h",
    "supervisor/node/live_files.c": "archived/storage/access.h netd/clients/users_file.h netd/commands/act_table.h"
                                    " netd/tls/certificate.h",
    "supervisor/files": "supervisor/node bucketd/core/env.h bucketd/core/groups bucketd/core/index bucketd/core/log"
                        " bucketd/core/holds/file.h bucketd/core/runs/file.h bucketd/core/runs/format.h"
                        " bucketd/core/tables/file.h bucketd/core/tables/format.h bucketd/core/tables/load.h"
                        " bucketd/core/deletion bucketd/readonly",
    "supervisor/operator": "supervisor/node supervisor/files proto/client common/cli",
    "supervisor/client": "supervisor/operator proto/client common/cli",
    "supervisor/backup": "supervisor/node supervisor/files supervisor/operator bucketd/core/env.h bucketd/core/log"
                         " bucketd/core/division.h bucketd/core/groups bucketd/core/index/index.h"
                         " bucketd/core/index/segment_files.h bucketd/core/repair/rewrite.h bucketd/disk_posix.h"
                         " bucketd/core/index/inventory.h bucketd/core/runs/stream_record.h bucketd/core/runs/file.h"
                         " bucketd/readonly common/cli",
    "webd": "proto/client supervisor/operator/answer_json.h supervisor/operator/control_client.h"
            " supervisor/operator/lossy_json.h netd/tls/certificate.h",

    "archived/core": "",
    "archived/object": "archived/core/name.h bucketd/core/log",
    "archived/storage": "archived/core/listing.h archived/core/versions.h archived/object",
    "archived/ship": "archived/core archived/object archived/storage bucketd/core/log bucketd/readonly"
                     " proto/client/control.h",
    "archived/tools": "archived/core/succession.h archived/object archived/storage bucketd/core/log"
                      " bucketd/core/repair/rewrite.h bucketd/disk_posix.h common/cli",
    "archived": "archived/ship archived/tools common/cli/output.h",

    "supervisor": "supervisor/client supervisor/node supervisor/operator supervisor/files supervisor/backup"
                  " netd/tls/certificate.h netd/clients/users_file.h netd/commands/act_table.h netd/users"
                  " archived/storage/access.h common/cli/output.h proto/client/control.h",
}


def is_allowed(name, include):
    folder, target = os.path.dirname(name), os.path.dirname(include)
    everybodys = ["common"] if name.startswith("common/") else ["common", "proto"]
    return target == folder or {target, include} & {*everybodys, *ROOMS.get(name, ROOMS[folder]).split()}


def functions_of(code):
    """Names of the functions that a .c file defines for others: definitions begin in the first column."""
    return re.findall(r"^(?!static)[a-z_][^\n(;{}]*?\b(\w+)\([^;{}]*?\)\n\{", code, re.M)


def uses(sources):
    """File -> the files it uses: a .c file those whose functions it names, a header those it includes."""
    owners = {function: name for name, (code, _) in sources.items() if name.endswith(".c")
              for function in functions_of(code) if function != "main"}
    graph = {}
    for name, (code, includes) in sources.items():
        graph[name] = set(includes)
        if name.endswith(".c"):
            own = set(re.findall(r"^static [^\n(;{}]*?\b(\w+)\(", code, re.M))
            words = set(re.findall(r"(?<!struct )(?<!enum )(?<![.>\w])[a-z]\w+", code)) - own
            graph[name] = {owners[word] for word in words if word in owners} - {name}
    return graph


def circle_of(graph, start):
    """The shortest way from a file back to itself; None where there is none."""
    came_from = {}
    queue = collections.deque([start])
    while queue:
        name = queue.popleft()
        for used in sorted(graph.get(name, ())):
            if used == start:
                way = [start, name]
                while way[-1] != start:
                    way.append(came_from[way[-1]])
                return way[::-1] if name != start else None
            if used not in came_from:
                came_from[used] = name
                queue.append(used)
    return None


def problems(sources):
    """(file, what is wrong) for each. sources: file -> its code without comments, its includes."""
    sources = {name: source for name, source in sources.items() if os.path.dirname(name) in ROOMS}
    found = [(name, f"may not include {include}") for name, (_, includes) in sources.items()
             for include in includes if not is_allowed(name, include)]
    graph = uses(sources)
    for name in graph:
        way = circle_of(graph, name)
        if way:
            found.append((name, "files use each other in a circle: " + " -> ".join(way)))
    return sorted(found)
