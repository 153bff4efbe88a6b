"""Every interface shows an item of every kind, also of one that it has never heard of."""

from __future__ import annotations

from contextlib import closing
from typing import get_args

from msgspec.structs import replace
from tests.support.attention import open_context, send_notifications
from tests.support.mcp.fixtures import local_server, project, uninitialized_project

from waggle.base.actions import Reason, UserAction
from waggle.interfaces.commands.attention import reader
from waggle.interfaces.web import item_page, pages
from waggle.interfaces.web.site import PageRequest, Site
from waggle.workqueue.attention.items import (
    KINDS,
    AttentionKind,
    KindTraits,
    build_item,
)

__all__ = ["local_server", "project", "uninitialized_project"]


def render_pages(space, item):
    with closing(Site(open_context(space), "secret")) as site, site.open_context() as context:
        request = PageRequest(
            path={"item": item.id}, query={}, attention=reader.read_attention(context)
        )
        builders = pages.build_overview_page, item_page.build_item_page
        return [site.render_page(context, build(context, request)) for build in builders]


def test_the_table_of_kinds_is_complete():
    assert list(KINDS) == list(get_args(AttentionKind))


def test_every_interface_shows_every_kind(project, local_server, monkeypatch):
    task = project.json("task", "add", "Anything")["task"]["id"]
    candidate = project.json("publish", task, "--text", "Something")["candidate"]["id"]
    project.json("task", "done", task)  # `prime` hides the items of tasks that await its vote
    monkeypatch.setitem(KINDS, "new", KindTraits("A new kind"))
    items = []
    monkeypatch.setattr(reader, "list_attention_items", lambda _facts: tuple(items))
    for kind in KINDS:
        mark = f"marked {kind}"
        reason = Reason(f"{mark} cause", (UserAction(label=f"{mark} action"),))
        item = build_item(kind, candidate, f"{mark} title", reason)
        items[:] = [replace(item, task=task, candidate=candidate)]
        assert mark in project.waggle("status").out, kind
        assert [shown["cause"] for shown in project.json("status")["attention"]] == [item.cause]
        assert mark in str(local_server.call("prime")["sections"]), kind
        with project.space() as space:
            assert all(mark in page for page in render_pages(space, item)), kind
            (notification,) = send_notifications(space)
        assert f"{item.cause}. {item.action}" in notification.message
