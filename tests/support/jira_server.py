"""A Jira that serves only the CSV export of a search, as Export > CSV (all fields) requests it."""

from __future__ import annotations

import base64
import csv
import io
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest

EXPORT_PATH = "/sr/jira.issueviews:searchrequest-csv-all-fields/temp/SearchRequest.csv"
USER = "ann@example.org"
TOKEN = "not-a-real-token"  # noqa: S105 - only this server accepts it
_COLUMNS = (
    "Summary,Issue key,Issue id,Issue Type,Status,Project key,Project name,Priority,Resolution,"
    "Assignee,Reporter,Created,Updated,Labels,Labels,Description,Status Category"
)
"""Jira repeats a column for each value of a field that has several."""
_DATE = "04/Jan/27 9:12 AM"


@dataclass
class Issue:
    summary: str
    status: str = "To Do"
    resolution: str = ""


class JiraServer(HTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.issues: list[Issue] = []
        self.is_down = False
        self.queries: list[str] = []

    def export_csv(self) -> bytes:
        text = io.StringIO()
        writer = csv.writer(text)
        writer.writerow(_COLUMNS.split(","))
        for number, issue in enumerate(self.issues, 1):
            identity = (issue.summary, f"APP-{number}", 10000 + number, "Task", issue.status)
            details = ("APP", "Application", "Medium", issue.resolution, "", "Ann", _DATE, _DATE)
            description = 'Steps:\n* open "the page", and wait'
            writer.writerow((*identity, *details, "waggle", "web", description, issue.status))
        return text.getvalue().encode()


class _Handler(BaseHTTPRequestHandler):
    server: JiraServer

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        login = base64.b64encode(f"{USER}:{TOKEN}".encode()).decode()
        if self.server.is_down:
            self.send_error(HTTPStatus.SERVICE_UNAVAILABLE)
        elif url.path != EXPORT_PATH:
            self.send_error(HTTPStatus.NOT_FOUND)
        elif self.headers["Authorization"] != f"Basic {login}":
            self.send_error(HTTPStatus.UNAUTHORIZED)
        else:
            self.server.queries += parse_qs(url.query)["jqlQuery"]
            self.send_response(HTTPStatus.OK)
            self.send_header("Content-Type", "text/csv;charset=UTF-8")
            self.end_headers()
            self.wfile.write(self.server.export_csv())

    def log_message(self, *_args: object) -> None:
        pass


@pytest.fixture
def jira_server() -> Iterator[JiraServer]:
    with JiraServer() as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield server
        server.shutdown()
        thread.join()
