"""Tests that each page of the documentation mentions a virtual environment before its first `pip install`.

The manual's steps are for Debian, whose pip installs only into a virtual environment (PEP 668)."""

import re
from pathlib import Path

import doc_tables
from support.node import ROOT

ELSEWHERE = "clients/*/README.md", "adapters/*/README.md", "examples/*/README.md", "examples/*/*.py"


def test_each_page_names_a_virtual_environment_before_it_uses_pip():
    paths = [Path(ROOT, name) for name in doc_tables.DOCUMENTS if name != "CHANGELOG.md"]
    paths += [path for pattern in ELSEWHERE for path in Path(ROOT).glob(pattern)]
    texts = {str(path.relative_to(ROOT)): path.read_text(encoding="utf-8") for path in paths}
    before_pip = {name: text.partition("pip install ")[0] for name, text in texts.items() if "pip install " in text}
    assert "README.md" in before_pip
    assert [name for name, text in before_pip.items() if not re.search(r"venv|virtual\senvironment", text)] == []
