"""Results of tests/bench/run: their file, and their tables for the terminal and for docs/reference/performance.md."""

import json
import os
import re
import statistics
import subprocess

BUSY_MAX = 0.2  # processors that others may use
LOWER_IS_BETTER = {"ms", "µs", "bytes", "KiB", "MiB", "times", "reads"}
OURS = {"SierraDB": "4 buckets", "1 bucket": "1 bucket"}  # the stores that are no rivals, as the documents name them


def hardware(folder):
    with open("/proc/cpuinfo", encoding="ascii", errors="replace") as file:
        text = file.read()
    model = re.search(r"^model name\s*: (.*)", text, re.M)
    memory = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30
    kind = subprocess.run(["findmnt", "-n", "-o", "FSTYPE", "-T", folder], capture_output=True, text=True, check=False)
    return (f"{os.cpu_count()} {'virtual ' if 'hypervisor' in text else ''}CPUs "
            f"({model[1] if model else os.uname().machine}), {memory:.0f} GiB, "
            f"Linux {os.uname().release.split('-')[0]}, {kind.stdout.strip()}")


def medians(rows):
    """Of all rounds; `rates` are the single figures, in their order."""
    return {row: {"unit": found["unit"], "stores": {
        store: {key: statistics.median(result[key] for result in results)
                for key in ("rate", "p50_ms", "p99_ms", "cpu_us") if key in results[0]}
        | {"rates": [result["rate"] for result in results]}
        for store, results in found["stores"].items()}} for row, found in rows.items()}


def save(results, path):
    with open(path, "w", encoding="utf-8") as file:
        json.dump(results, file, indent=1, ensure_ascii=False)
        file.write("\n")


def load(path):
    with open(path, encoding="utf-8") as file:
        return json.load(file)


def number(value):
    if value is None:
        return ""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def stores_of(results):
    """Names in the order in which they were measured."""
    return list(dict.fromkeys(store for row in results["rows"].values() for store in row["stores"]))


def paired(ours, theirs):
    """The median ratio of figures that were measured one behind the other."""
    return statistics.median(our / their for our, their in zip(ours, theirs, strict=True))


def ratio(row, store, other):
    """How often `other`'s figure goes into that of `store`; "" if one of them has none."""
    ours, theirs = (row["stores"].get(name) for name in (store, other))
    if not ours or not theirs or not theirs["rate"]:
        return ""
    in_pairs = len(ours["rates"]) == len(theirs["rates"]) and all(theirs["rates"])
    return f"{paired(ours['rates'], theirs['rates']) if in_pairs else ours['rate'] / theirs['rate']:.2f}"


def print_head(results):
    about = results["about"]
    busy = f", {about['busy']} of them busy: figures are too low" if about["busy"] > BUSY_MAX else ""
    print(f"{about['date']}, commit {about['commit']}, {about['hardware']}{busy}\n")
    print(f"{'512 bytes, durable':22} {'files':>6} {'p50 µs':>8} {'p99 µs':>8} {'CPU µs':>8}")
    for way in results["disk"]:
        print(f"{way['way']:22} {way['files']:6} {way['p50_us']:8} {way['p99_us']:8} {way['cpu_us']:8}")
    print(f"\n{'requests/s, answered':22} {'connections':>11}")
    for way in results["hops"]:
        print(f"{way['way']:22} {way['connections']:11} {way['per_second']:10,}")
    print(flush=True)


def print_table(table):
    """The first column to the left, the others to the right."""
    widths = [max(map(len, column)) for column in zip(*table)]
    for line in table:
        cells = [text.rjust(width) for text, width in zip(line, widths)]
        print("  ".join([line[0].ljust(widths[0]), *cells[1:]]).rstrip())


def print_rows(results):
    stores = stores_of(results)
    if not stores:
        return
    first, others = stores[0], stores[1:]

    def figures(row, key):
        return [number(row["stores"].get(store, {}).get(key)) for store in stores]

    rows = results["rows"].items()
    print()
    print_table([["", "", *stores, *(f"/{store}" for store in others)],
                 *([name, row["unit"], *figures(row, "rate"), *(ratio(row, first, store) for store in others)]
                   for name, row in rows)])
    for key, title in ("p50_ms", "p50, ms"), ("p99_ms", "p99, ms"), ("cpu_us", "server CPU for each request, µs"):
        if lines := [[name, *figures(row, key)] for name, row in rows if any(figures(row, key))]:
            print()
            print_table([[title, *stores], *lines])
    print("\n" + ", ".join(results["about"]["versions"].values()))


def shown(row):
    """Each store's figure, rounded as it is printed."""
    return {store: float(number(result["rate"]).replace(",", "")) for store, result in row["stores"].items()}


def winners(row):
    figures = shown(row)
    best = (min if row["unit"] in LOWER_IS_BETTER else max)(figures.values())
    return [store for store, figure in figures.items() if figure == best]


def against_rivals(row, store):
    """Divides the store's figure by the best one of a rival, or returns None. It takes the figures as they are printed,
    and not pair by pair, so that a reader can check the ratio."""
    figures = shown(row)
    theirs = [figure for name, figure in figures.items() if name not in OURS]
    best = (min if row["unit"] in LOWER_IS_BETTER else max)(theirs, default=None)
    return figures[store] / best if best and store in figures else None


def markdown(rows, has_ratios):
    """A table for the documents, with every store that was measured. The best figure of a row is bold."""
    stores = sorted(stores_of({"rows": rows}), key=lambda store: store not in OURS)
    compared = [store for store in stores if store in OURS and has_ratios]
    heads = [f"SierraDB, {OURS[store]}" if store in OURS else store for store in stores]
    heads += [f"{OURS[store]} ÷ best rival" for store in compared]
    lines = [f"| | {' | '.join(heads)} |", "|---" * (len(heads) + 1) + "|"]
    for name, row in rows.items():
        figures = shown(row)
        cells = ["–" if store not in figures else f"**{number(figures[store])}**" if store in winners(row) else
                 number(figures[store]) for store in stores]
        cells += ["–" if (times := against_rivals(row, store)) is None else f"{times:.2f}" for store in compared]
        lines.append(f"| {name}, {row['unit']} | {' | '.join(cells)} |")
    return lines
