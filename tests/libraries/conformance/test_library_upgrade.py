"""Tests that each client library takes over what a released library has stored. recorded.py describes the data."""

import json
import tarfile
from pathlib import Path

import pytest
from personal import Orders, PersonalStore, Place, values
from recorded import ADDRESSES, FILE_NAME, MODEL, NAME, NEW_ADDRESS
from support.node import ROOT, first_port

RECORDINGS = sorted(Path(ROOT, "tests/upgrade").glob(f"*/{FILE_NAME}"))
assert RECORDINGS


@pytest.fixture(params=RECORDINGS, ids=lambda path: path.parent.name)
def store(request, tmp_path):
    with tarfile.open(request.param) as file:
        file.extractall(tmp_path)
    with PersonalStore(tmp_path, 1, first_port(9140) + 50, request.config.option.tls, {}) as made:
        made.start()
        yield made


def test_sealed_fields_open_and_a_read_model_goes_on(app, store, sql, tmp_path):
    place = Place(store, NAME)
    assert values(app.read(place.stream)) == [ADDRESSES["ann"], None, None, NEW_ADDRESS]
    for statement in json.loads((tmp_path / "tables.json").read_text(encoding="utf-8")):
        sql.query(statement)
    if sql.kind == "postgresql":  # the test's connection is an administrator's
        sql.query(f"GRANT ALL ON ALL TABLES IN SCHEMA {sql.user} TO {sql.user}")
    model = Orders(app, sql, store, MODEL, {"key": place.key, "forgets": True})
    assert model.addresses() == [ADDRESSES["ann"], None, ADDRESSES["cy"]]
    instance = model.start()
    try:
        app.append(place.order(place.ann, "sealed with the old key"))
        model.wait_for()
        assert model.addresses() == [ADDRESSES["ann"], None, None, NEW_ADDRESS, "sealed with the old key"]
        assert sorted(call.handler for call in instance.calls) == ["apply", "apply", "forget"]
    finally:
        instance.stop()
