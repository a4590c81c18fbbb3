"""Lists the mistakes that a library's read models are prone to, in the form of mistakes.py. Each name begins with the
scenario of clients/SCENARIOS.md that the mistake breaks.

The row is the model's state in SQL. A batch's transaction first replaces the row's checkpoint by a mark, which fences
other instances, and finally the mark by the new checkpoint. The cutoff is the end of a shutdown's timeout."""

# The tests that should find each mistake, by parts of their names.
FINDERS = {
    "M1 an instance remembers its checkpoint": "only_state and embedded",
    "M1 an outage ends the model": "outlasts_an_outage",
    "M2 a batch ends inside a transaction": "batches_grow",
    "M3 no mark": "tears_the_model and fails and pg",
    "M3 a lost mark goes unnoticed": "rolls_back_fails and pg",
    "M4 no fence": "comes_second",
    "M4 a frozen instance keeps its lock": "frozen_instance",
    "M5 any event can be skipped": "waits_for_a_person and embedded",
    "M5 a failure is skipped by itself": "waits_for_a_person and embedded",
    "M5 a failing commit holds back earlier items": "holds_back_only_later",
    "M6 a pattern hides erasures": "every_filter and patterns",
    "M6 an erased event is applied": "every_filter and category",
    "M7 a changed filter is taken": "changed_filter and embedded",
    "M8 a restore deletes the rows": "deletes_no_rows and node and embedded and backup",
    "M9 a wait trusts a lost checkpoint": "deletes_no_rows and node and embedded and backup",
    "M9 a wait ends early": "never_returns_early and embedded",
    "M10 no rollback at the cutoff": "rolls_back_the_batch and embedded and too",
    "M11 a resting row is a stall": "lag_needs_no_instance and embedded",
    "M13 a projection ignores its filter": "take_the_filters and tags",
    "M15 the row of another schema": "its_own_row and schema",
}


def with_finders(edits: dict[str, tuple[str, str, str]]) -> dict[str, tuple[str, str, str, str]]:
    """Adds the tests to a library's edits, which must cover each mistake."""
    return {name: (*edits[name], tests) for name, tests in FINDERS.items()}


PYTHON = with_finders({
    "M1 an instance remembers its checkpoint": (
        "model_instance", "                row = yield from self.table.read()",
        "                row = max((yield from self.table.read()), row or Row(), key=lambda one: one.position)"),
    "M1 an outage ends the model": ("model_instance", "isinstance(error, MisuseError | RefusedError)", "True"),
    "M2 a batch ends inside a transaction": ("model_instance", '"WHOLE", ', ""),
    "M3 no mark": ("model_table", "MARK + os.urandom(8).hex()", "row.checkpoint"),
    "M3 a lost mark goes unnoticed": (
        "model_table", '(columns, f"checkpoint = {literal(mark)}")', '(columns, "1 = 1")'),
    "M4 no fence": ("model_table", "unchanged(row, row.checkpoint))", '"1 = 1")'),
    "M4 a frozen instance keeps its lock": ("model_table", "timeout = {stall_ms}", "timeout = 0"),
    "M5 any event can be skipped": ("model_table", 'f"failed_at = {position:d}"', '"1 = 1"'),
    "M5 a failure is skipped by itself": (
        "model_instance", "        raise BatchError", "        yield from self.table.skip(item.position)\n"
        "        raise BatchError"),
    "M5 a failing commit holds back earlier items": ("model_instance", "min(self._count, len(page.rows)) // 2", "0"),
    "M6 a pattern hides erasures": ("filters", "WILDCARD.split(pattern)[0]", "pattern"),
    "M6 an erased event is applied": ("model_source", "item.is_erased", "False"),
    "M7 a changed filter is taken": ("model_table", "row.source != self._source", "False"),
    "M8 a restore deletes the rows": (
        "model_instance", "        if isinstance(error, RestoredError):\n",
        "        if isinstance(error, RestoredError):\n            yield from self.table.read()\n"
        "            yield from self.table.reset()\n"),
    "M9 a wait trusts a lost checkpoint": ("model_watching", "confirm(row.checkpoint,", 'confirm("0",'),
    "M9 a wait ends early": ("model_watching", "row.position >= position", "row.position > 0"),
    "M10 no rollback at the cutoff": ("model_instance", "time.monotonic() >= loop.cutoff", "False"),
    "M11 a resting row is a stall": ("model_watching", "min(lag, time.time()", "max(lag, time.time()"),
    "M13 a projection ignores its filter": ("projecting", "*self._filter.words,", ""),
    "M15 the row of another schema": ("model_table", "{self.link.schema}.sierradb_models", "sierradb_models"),
})

TYPESCRIPT = with_finders({
    "M1 an instance remembers its checkpoint": (
        "model-runner", "      if (row) await this.#advance(driver, row);",
        "      if (row && this.last?.checkpoint > row.checkpoint && this.last.checkpoint !== NEW) row.checkpoint =\n"
        "        this.last.checkpoint;\n      if (row) await this.#advance(driver, (this.last = row));"),
    "M1 an outage ends the model": ("model-runner", "if (isFinal(error)) {", "if (true) {"),
    "M2 a batch ends inside a transaction": ("model-runner", '"WHOLE", ', ""),
    "M3 no mark": ("model-table", '${MARK}${randomBytes(8).toString("hex")}', "${row.checkpoint}"),
    "M3 a lost mark goes unnoticed": ("sql-drivers", '!== "I";', '!== "";'),
    "M4 no fence": ("model-table", "(mark, unchanged(row))", '(mark, "1 = 1")'),
    "M4 a frozen instance keeps its lock": ("sql-drivers", "timeout = ${Math.ceil(stallMs)}", "timeout = 0"),
    "M5 any event can be skipped": ("model-table", "`failed_at = ${position}`", '"1 = 1"'),
    "M5 a failure is skipped by itself": (
        "model-runner", "    const handler = !call",
        "    await this.#change(driver, this.model.table.skip(item.position));\n    const handler = !call"),
    "M5 a failing commit holds back earlier items": (
        "model-runner", "Math.floor(Math.min(this.#count, size) / 2)", "0"),
    "M6 a pattern hides erasures": ("selection", r'pattern.replace(/[*?[\\].*/s, "")', "pattern"),
    "M6 an erased event is applied": ("model-runner", 'item.type !== "$erased"', "true"),
    "M7 a changed filter is taken": ("model-table", "row.source !== this.source", "false"),
    "M8 a restore deletes the rows": (
        "model-runner", "        this.#report(error);",
        "        if (error instanceof RestoredError)\n"
        "          await database.use(signal, (driver) => this.#change(driver, table.reset()));"),
    "M9 a wait trusts a lost checkpoint": ("read-model", "confirm(session, row.checkpoint,", 'confirm(session, "0",'),
    "M9 a wait ends early": ("read-model", ">= (target as bigint)", "> 0n"),
    "M10 no rollback at the cutoff": ("model-runner", ", cutoff: this.loop.cutoff.signal", ""),
    "M11 a resting row is a stall": ("read-model", "Math.min(lagMs,", "Math.max(lagMs,"),
    "M13 a projection ignores its filter": ("projecting", "new Selection(key, options,", "new Selection(key, {},"),
    "M15 the row of another schema": ("model-table", "`${schema}.sierradb_models`)", '"sierradb_models")'),
})

JAVA = with_finders({
    "M1 an instance remembers its checkpoint": (
        "ModelRun", "  private void step() throws SQLException, BatchFailure {\n"
        "    ModelRow row = table.read().orElse(null);",
        "  private ModelRow last;\n  private void step() throws SQLException, BatchFailure {\n"
        "    ModelRow row = table.read().orElse(null);\n"
        "    last = row = last != null && last.position() > row.position() ? last : row;"),
    "M1 an outage ends the model": ("ModelRun", 'waitOut("a database has failed", e);', "throw new Error(e);"),
    "M2 a batch ends inside a transaction": ("ModelFeed", '"WHOLE", ', ""),
    "M3 no mark": ("ModelRun", "row.marked()", "row"),
    "M3 a lost mark goes unnoticed": ("ModelRun", "table.replace(marked, row.movedTo", "table.overwrite(row.movedTo"),
    "M4 no fence": ("ModelRun", "table.lock(row, marked)", "table.overwrite(marked)"),
    "M4 a frozen instance keeps its lock": ("ModelTable", 'timeout = " + ms', 'timeout = 0"'),
    "M5 any event can be skipped": ("ReadModel", "!suspects.contains(position)", "false"),
    "M5 a failure is skipped by itself": ("ModelRun", "row.failing(thrown, position)", "row.skipping(position)"),
    "M5 a failing commit holds back earlier items": ("ModelRun", "Math.min(count, page.rows().size()) / 2", "0"),
    "M6 a pattern hides erasures": ("Selection", r'one.split("[*?\\[\\\\]", 2)[0]', "one"),
    "M6 an erased event is applied": ("ModelFeed", "event.isErased()", "false"),
    "M7 a changed filter is taken": ("ModelTable", "!address.source.equals(rows.getString(1))", "false"),
    "M8 a restore deletes the rows": (
        "ModelRun", "        step();", "        try { step(); }\n"
        "        catch (RestoredException e) { table.overwrite(ModelRow.NEW); table.sql.commit(); }"),
    "M9 a wait trusts a lost checkpoint": ("ReadModel", "feed.confirm(row,", "feed.confirm(ModelRow.NEW,"),
    "M9 a wait ends early": ("ReadModel", "row.position() < wanted", "row.position() == 0"),
    "M10 no rollback at the cutoff": (
        "ModelRun", "table.abort();", "try { table.sql.commit(); } catch (SQLException e) {}"),
    "M11 a resting row is a stall": ("ReadModel", "Math.min(lagMs,", "Math.max(lagMs,"),
    "M13 a projection ignores its filter": ("Projection", ".add(selection.words())", ""),
    "M15 the row of another schema": ("ModelTable", "table = tableIn(schema);", ""),
})
