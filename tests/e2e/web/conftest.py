"""Shared fixtures that the tests in this directory use."""

from tests.support.web.fixtures import chromium, page, web_project

__all__ = ["chromium", "page", "web_project"]
