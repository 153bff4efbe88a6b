"""The templates show a reviewer's comparison only as text."""

from __future__ import annotations

from pathlib import Path
from unittest import mock

from waggle.core.votes.findings import RankingFinding
from waggle.interfaces.web import site


def test_markup_in_a_comparison_stays_text(tmp_path: Path) -> None:
    context = mock.Mock(environ={})
    context.repository.work_tree = str(tmp_path)
    with mock.patch.object(site, "Space"):
        templates = site.Site(context, "secret")._templates  # noqa: SLF001
    template = templates.from_string(
        '{% import "finding.html" as macros %}'
        "{{ macros.open_question(finding) }}{{ macros.finding_line(finding) }}"
    )
    markup = "<img>\u202e"
    finding = RankingFinding(question=markup, defect=markup, review_reason=markup)
    assert template.render(finding=finding).count(r"&lt;img&gt;\u202e") == 3
