"""Draws the SVG chart of throughput against the number of nodes for docs/reference/performance.md, from the results of
tests/bench/scale/run. A shape such as 6x8 is 6 nodes with 8 buckets, and its efficiency is its rate per node divided by
that of the default shape. A dashed line shows linear growth from the first point of the line of its colour."""

from tests.bench import plot

Results = dict[str, dict[str, dict[str, float]]]

WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM = plot.WIDTH, 400, 70, 560, 60, 340
NODES_MAX, TIMES_MAX = 24, 12
TITLE = "Appends per second, as a multiple of what 3 nodes with 4 buckets take"
DEFAULT = "3x4"
# Each line has a label, a colour, its shapes, and whether it gets a dashed line.
LINES = (("8 to 32 buckets, clients at the leader", "#1a9e5a",
          ("6x8+zone+direct", "12x16+zone+direct", "24x32+zone+direct"), True),
         ("4 to 32 buckets, clients anywhere", "#218bff", (DEFAULT, "6x8+zone", "12x16+zone", "24x32+zone"), True),
         ("always 64 buckets, clients anywhere", "#bf8700", ("3x64", "6x64", "12x64", "24x64"), False))


def nodes_of(shape: str) -> int:
    return int(shape.partition("x")[0])


def times_of(results: Results, shape: str, row: str = "append") -> float:
    return 1 if shape == DEFAULT else results[shape][row]["efficiency"] * nodes_of(shape) / 3


def point(nodes: float, times: float) -> tuple[int, int]:
    return round(LEFT + nodes / NODES_MAX * (RIGHT - LEFT)), round(BOTTOM - times / TIMES_MAX * (BOTTOM - TOP))


def text(x: int, y: int, words: object, anchor: str = "start") -> str:
    return f'  <text class="small" x="{x}" y="{y}" text-anchor="{anchor}">{words}</text>\n'


def line(points: list[tuple[int, int]], style: str) -> str:
    return f'  <polyline points="{" ".join(f"{x},{y}" for x, y in points)}" fill="none" {style}/>\n'


def write(results: Results, path: str) -> None:
    parts = [plot.HEAD.format(width=WIDTH, height=HEIGHT, left=plot.LEFT, title=TITLE)]
    for times in range(0, TIMES_MAX + 1, 2):
        parts += [line([point(0, times), point(NODES_MAX, times)], 'stroke="#8c959f" stroke-opacity=".3"'),
                  text(LEFT - 10, point(0, times)[1] + 4, f"{times} ×", "end")]
    parts += [text(point(nodes, 0)[0], BOTTOM + 20, nodes, "middle") for nodes in (3, 6, 12, 24)]
    parts += [text((LEFT + RIGHT) // 2, BOTTOM + 42, "nodes", "middle"),
              text(RIGHT + 12, BOTTOM + 4, "dashed: linear growth from the first point")]
    label_y = TOP
    for label, colour, shapes, has_linear in LINES:
        points = [point(nodes_of(shape), times_of(results, shape)) for shape in shapes]
        if has_linear:
            linear = point(NODES_MAX, times_of(results, shapes[0]) * NODES_MAX / nodes_of(shapes[0]))
            parts.append(line([points[0], linear], f'stroke="{colour}" stroke-dasharray="5 5"'))
        parts.append(line(points, f'stroke="{colour}" stroke-width="2.5"'))
        parts += [f'  <circle cx="{x}" cy="{y}" r="4" fill="{colour}"/>\n' for x, y in points]
        label_y = max(points[-1][1], label_y + 18)
        parts.append(text(RIGHT + 12, label_y + 4, label))
    with open(path, "w", encoding="utf-8") as file:
        file.write("".join(parts) + "</svg>\n")
