"""Draws results of tests/bench/run as an SVG: a group of bars for each row, as long as its best one allows."""

from tests.bench.report import LOWER_IS_BETTER, OURS, number

WIDTH, LEFT, BARS = 860, 24, 330
LONGEST = WIDTH - BARS - 200  # the label stands behind the bar
BAR, PITCH, GAP, TOP = 11, 15, 14, 56

HEAD = """<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" width="{width}" height="{height}"
     role="img">
  <title>{title}</title>
  <style>
    text {{ font: 13px system-ui, "Segoe UI", Helvetica, Arial, sans-serif; fill: #1f2328 }}
    .page {{ fill: #ffffff }} .name {{ font-weight: 600 }} .small {{ font-size: 12px; fill: #59636e }}
    .ours {{ fill: #218bff }} .other {{ fill: #afb8c1 }}
    @media (prefers-color-scheme: dark) {{
      text {{ fill: #e6edf3 }} .page {{ fill: #0d1117 }} .small {{ fill: #9198a1 }}
      .ours {{ fill: #388bfd }} .other {{ fill: #484f58 }}
    }}
  </style>
  <rect class="page" width="{width}" height="{height}" rx="10"/>
  <text class="name" x="{left}" y="30">{title}</text>
"""


def write(results, rows, path, title="Each row is scaled to its own longest bar"):
    """The named rows, in their order."""
    parts, y = [], TOP
    for name in rows:
        row = results["rows"][name]
        stores = row["stores"]
        longest = max(result["rate"] for result in stores.values())
        less = ", lower is better" if row["unit"] in LOWER_IS_BETTER else ""
        parts.append(f'  <text x="{LEFT}" y="{y + 10}">{name}</text>\n')
        if len(stores) > 1:
            parts.append(f'  <text class="small" x="{LEFT}" y="{y + 26}">{row["unit"]}{less}</text>\n')
        for number_of, (store, result) in enumerate(stores.items()):
            top, length = y + number_of * PITCH, max(2, round(result["rate"] / longest * LONGEST))
            label = f"SierraDB, {OURS[store]}" if store in OURS else store
            parts.append(f'  <rect class="{"ours" if store in OURS else "other"}" x="{BARS}" y="{top}" '
                         f'width="{length}" height="{BAR}" rx="3"/>\n'
                         f'  <text class="small" x="{BARS + length + 8}" y="{top + 10}">'
                         f'{number(result["rate"])} {label}</text>\n')
        y += len(stores) * PITCH + GAP
    with open(path, "w", encoding="utf-8") as file:
        file.write(HEAD.format(width=WIDTH, height=y + 6, left=LEFT, title=title) + "".join(parts) + "</svg>\n")
