# SPDX-License-Identifier: LGPL-2.1-or-later
"""synod.config.schema: every setting has exactly one row, and the names and defaults are consistent."""

from dataclasses import fields

from synod.config.schema import SETTINGS, Settings
from synod.config.settings import load_settings


def test_rows_and_fields_are_the_same():
    assert [row.field for row in SETTINGS] == [field.name for field in fields(Settings)]
    assert len({(row.section, row.key) for row in SETTINGS}) == len(SETTINGS)


def test_every_default_is_what_its_parser_makes_of_it():
    for row in SETTINGS:
        if row.default_text:
            assert row.parse(row.default_text) == row.default, row.key


def test_a_file_that_states_every_default_changes_nothing(tmp_path):
    (tmp_path / "etc/synod").mkdir(parents=True)
    lines = [f"[{row.section}]\n{row.key}={row.default_text}" for row in SETTINGS]
    (tmp_path / "etc/synod/synod.conf").write_text("\n".join(lines))
    loaded = load_settings(tmp_path)
    assert loaded.warnings == ()
    assert loaded.settings == load_settings(tmp_path / "none").settings
