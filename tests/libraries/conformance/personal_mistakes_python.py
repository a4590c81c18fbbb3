"""Lists the mistakes that Python's personal fields are prone to, in the form of mistakes.py. Each name begins with the
scenario of clients/SCENARIOS.md that the mistake breaks."""

MISTAKES = {
    "P1 only the first value is sealed": (
        "forms", "if not form.reading.is_null])", "if not form.reading.is_null][:1])", "wherever_they_are"),
    "P1 names aren't decoded": ("scanning", 'if ord("\\\\") in token', "if False", "each_spelling"),
    "P1 a null value needs a key": ("forms", " if not form.reading.is_null]", "]", "needs_no_secret_and_no_key"),
    "P1 the scanner takes a trailing comma": (
        "scanning", r'rb"%s([,\]}]|\Z)"', r'rb"%s(?:,(?=[\]}]))?([,\]}]|\Z)"', "scanner_agrees"),
    "P2 no reading is counted": (
        "personal", "tally.readings.append(Reading(self._subject, value is None))", "pass", "leave_a_value_plain"),
    "P2 a reading needs no form": ("forms", "if read - found:", "if False:", "no_personal_value_in_its_bytes"),
    "P2 a second reading is allowed": ("forms", "if read - found:", "if read.keys() - found.keys():", "copied"),
    "P2 any downcast may unwrap": ("codec", "and not schema.may_unwrap", "and False", "leave_a_value_plain"),
    "P2 a plain downcast doesn't warn": (
        "codec", 'self._warn_once(f"the downcast of', 'str(f"the downcast of', "each_warning"),
    "P2 annotations aren't checked": ("marks", "if origin is Personal:\n        raise", "if False:\n        raise",
                                      "without_reading_back"),
    "P2 a dump's data isn't judged": ("codec", "check_dumped(type(value), data_of(plain))", "pass", "judged_too"),
    "P2 a subclass isn't checked": ("codec", "else check_all_marks)", "else check_marks)", "each_personal_place"),
    "P2 msgspec's dump takes a plain value": ("msgspec", "    check_all_marks(value)\n", "", "without_a_codec"),
    "P2 a serialiser's hook gets the value": ("forms", "VALUE: placeholder}", "VALUE: peek(personal)}", "no_hook"),
    "P2 a value is serialised anywhere": ("forms", "raise MisuseError(OUTSIDE)", "return Tally()", "nothing_else"),
    "P2 a value is printed": ("personal", 'else "hidden"', "else peek(self)", "each_kind_of_class"),
    "P3 a form needs no reading": ("forms", "if found - read:", "if False:", "reserved_name"),
    "P3 input may have a box": ("forms", "member.name in (OPEN, SEALED)", "member.name == OPEN", "reserved_name"),
    "P3 an escape hides a name": ("forms", "in text)) or has_escapes(text)", "in text))", "reserved_name_in_bytes"),
    "P3 a field may be within another": ("forms", "forms[-1].start > found.start", "False", "within_another"),
    "P3 metadata may have a field": (
        "forms", "if tally.readings or (meta and may_have_forms(meta) and forms_in(meta)):",
        "if tally.readings.clear():", "field_in_metadata"),
    "P3 any subject is taken": ("personal", "SUBJECT.fullmatch(", "SUBJECT.match(", "1_to_128"),
    "P3 a short secret is taken": ("cipher", "len(bytes(one)) == SECRET_BYTES", "True", "has_32_bytes"),
    "P3 a secret of equal bytes is taken": ("cipher", "len(set(bytes(one))) == 1", "False", "of_equal_bytes"),
    "P7 an unknown name reads as null": (
        "personal", 'the value."""\n        return self[checked_name(name)]', '"""\n        return super().get(name)',
        "null_in_silence"),
    "P3 a sealed field is appended": ("forms", "if personal.is_sealed:", "if False:", "passes_upcasters"),
    "P4 a copied sealed_version stays": (
        "forms", "Draft(text, meta and unmarked(meta), [])", "Draft(text, meta, [])", "only_events_with"),
    "P4 metadata needn't be an object": ("forms", ' and metadata.lstrip().startswith(b"{")', "", "merely_contains"),
    "P5 each event numbers its boxes anew": (
        "sealing", "in self._drafts:\n", "in self._drafts:\n            numbers = itertools.count()\n",
        "vectors or equal_boxes"),
    "P5 the nonce ignores the request": ("cipher", ' + request + b', " + b", "equal_boxes"),
    "P5 no padding": ("cipher", "(-len(text) % PADDING_BYTES)", "0", "vectors"),
    "P6 a writer keeps its own key": (
        "subjects", "found |= yield from fetch_keys(session, missing, is_strict=True, deadline=deadline)",
        'found |= {one: session.secrets.unwrap(one, json.loads(payloads[one])["key"]) for one in missing}',
        "loses_the_race"),
    "P6 a key's lost reply is unknown": ("subjects", '{"WRONGVER"}, d', '{"WRONGVER"}, writes=True, d', "no_doubt"),
    "P6 the last secret wraps": ("cipher", "self._ciphers[0]", "self._ciphers[-1]", "first_secret"),
    "P7 a follower gets no keys": (
        "projecting", "yield from open_events(self._session, events, retries=goes_on)", "pass", "follower_keeps"),
    "P7 a command's events get no keys": (
        "recalling", "yield from open_events(session, events)", "pass", "each_way_to_read and shop"),
    "P7 any sealed_version is opened": (
        "model", "sealed_version == SEALED_VERSION", "True", "personal_reading and shop"),
    "P7 an error quotes a value": ("codec", "(error, is_discreet=True)", "(error, is_discreet=False)", "but_no_text"),
    "P7 another field takes a Personal": (
        "plain", "    if type(plain) is Personal:\n", "    if False:\n", "annotation_says"),
    "P7 a field is wrapped twice": ("unsealing", "unnested(data[VALUE])", "data[VALUE]", "wraps_twice"),
    "P8 no subject is forgotten alone": ("codec", "set(subjects), *alone:", "[set(subjects)]:", "rejects_a_forgotten"),
    "P8 a set may collapse": ("codec", "count_personals(back) < count", "False", "would_collapse"),
    "P8 a key can be made after forget": (
        "erasing", "yield from subjects.create(session, {subject: subjects.NO_KEY}, None)", "pass", "its_first_event"),
    "P8 an erased version isn't forgotten": ("subjects", 'event_type == b"$erased" or ', "", "what_else_means"),
    "P9 a missing key reads as null": (
        "opening", "key is Gone.FORGOTTEN:", "not hasattr(key, 'open'):", "can_t_be_had"),
    "P9 a trimmed key reads as null": (
        "subjects", '{b"deleted": Gone', '{b"trimmed": Gone.FORGOTTEN, b"deleted": Gone', "can_t_be_had"),
    "P9 a refused key fails the page": ("subjects", '{"NOPERM", "READERR"}', '{"READERR"}', "without_the_permission"),
    "P9 base64 is read loosely": (
        "cipher", "binascii.b2a_base64(raw, newline=False).decode() != box or ", "", "bad_box"),
    "P9 an outage counts as a failure": (
        "working", "isinstance(error, KeysUnavailableError)", "False", "outlasts_an_outage_of_the_keys"),
    "P10 keys are cached": (
        "opening", "keys = yield from fetch_keys(session, subjects, **how)",
        "keys = session.keys = (yield from fetch_keys(session, subjects, **how)) | getattr(session, 'keys', {})",
        "later_page"),
    "P10 keys are read at the node": (
        "subjects", '"STATE", ', '"STATE", "CONSISTENCY", "NODE", ', "read_linearizably"),
    "P10 a handler keeps its keys": (
        "working", "if session.secrets is not None and", "if not decision.conflicts and", "second_call_doesn"),
    "P10 a second try keeps its keys": ("decision", "open_events(self.session, kept,", "open_events(self.session, [],",
                                        "second_try"),
    "P11 a repeat is refused as forgotten": (
        "deciding", "events, refusal, commit = [], error, decision.commit_of([])", "raise", "subject_is_refused"),
    "P12 a fold stores values": (
        "folding", " or with_sealed_version(read.events)", "", "no_snapshot"),
    "P12 a dump stores a value": (
        "folding", "with cache.exposure, Tally() as tally:", "for tally in [Tally()]:", "gets_no_snapshot"),
    "P13 a category hears of no subject": (
        "projecting", 'key.startswith("$ce-") and key != KEYS', "False", "no_filter"),
    "P13 erasures=False hides subjects": (
        "projecting", " or (forgets and not lacks_keys(self._key))", "", "no_filter"),
    "P13 any version forgets": ("projecting", " and 0 in erasure.versions", "", "version_0_is_erased"),
    "P14 forget runs first": ("model_source", "items += yield", "items[:0] = yield", "after_the_items and embedded"),
    "P14 forget is optional": (
        "read_models", "if self._source.session.secrets and", "if False and", "if_and_only_if"),
    "P14 an instance without forget goes on": (
        "model_instance", "bool(row.forgets) != self._forgets", "self._forgets > bool(row.forgets)", "until_reset"),
    "P14 a model gains forget without a reset": (
        "model_instance", "bool(row.forgets) != self._forgets", "self._forgets < bool(row.forgets)", "until_reset"),
    "P14 forgets is checked only at the start": (
        "model_instance", "                self._check_forgets(row)\n", "", "running_instance_that_disagrees"),
    "P14 a status ignores subjects": (
        "model_watching", "count, forgets=bool(row.forgets)", "count, forgets=False", "status_without_secrets"),
    "P15 a log has the message": ("discretion", "    if is_discreet:\n", "    if False:\n", "reaches_no_log"),
    "P15 a reason has the message": ("consumer", "=self._session.is_discreet", "=False", "reaches_no_log"),
    "P15 a span has the message": ("opentelemetry", "if is_private(error):", "if False:", "only_without_a_secret"),
    "P18 each projection reads deletions": (
        "projecting", "forgets = session.secrets is not None", "forgets = True", "what_it_always_has"),
    "P19 a fold's readings don't count": ("personal", "exposure.is_exposed = True", "pass", "looks_at_any_value"),
    "P19 an enclosing fold isn't told": ("personal", "outer.is_exposed = True", "pass", "looks_at_any_value"),
    "P20 a plain downcast ignores forget": (
        "sealing", "yield from check_remembered(session, others, deadline)", "pass", "honours_forget"),
    "P21 a mapped field is stored": ("screening", "has_mapped_personal(payload) or ", "", "a_mapper_makes"),
    "P22 a copy in another case is missed": ("screening", "labels_of(event)]).lower()", "labels_of(event)])",
                                             "one_warning_each"),
    "P22 a serialised field is missed": ("screening", "SERIALISED.search(outside) or ", "", "warning_each"),
    "P22 a printed field within a value is missed": (
        "screening", "SERIALISED.search(value.lower())", "False", "printed_within_a_value"),
    "P22 a copy within another event is missed": ("screening", " + of_commit[:STRINGS_MAX]", "", "another_event"),
    "P22 a late copy is missed": (
        "screening", "not whole.isdisjoint(DELIMITER.split(outside))", "False", "another_event"),
    "P23 an upcaster replaces a subject": (
        "unsealing", "if (before.keys() - after.keys() and", "if (False and", "fake_forget"),
    "P23 an upcaster moves a value": ("unsealing", "len(before) > 1 and", "False and", "move_a_value"),
    "P23 an upcaster undoes forget": ("unsealing", 'if states == {"null"}}', "if False}", "undo_forget"),
    "P23 an upcaster fakes forget": ("unsealing", 'before.get(subject) == {"value"}', "False", "fake_forget"),
    "P24 a missing id is a subject": ("personal", "in subjects:", "in ():", "missing_id"),
}
