"""A description of GitLab's REST API, which `descriptions/gitlab` derives from GitLab's Go client.

No package carries GitLab's OpenAPI description, and that one lacks notes and labels.
"""

from __future__ import annotations

import functools
import json
import re
from pathlib import Path

import pytest
from tests.support.forge.openapi import Description

DESCRIPTION_PATH = Path(__file__).parent / "descriptions/gitlab/openapi.json"

needs_description = pytest.mark.skipif(
    not DESCRIPTION_PATH.exists(), reason="GitLab's API description is missing; run `make test-all`"
)


@functools.cache
def load_gitlab_description(templates: frozenset[str]) -> Description:
    """Return the description of the paths `templates`, with what the client does not declare."""
    document = json.loads(DESCRIPTION_PATH.read_bytes())
    definitions, paths = document["definitions"], document["paths"]
    # Paid tiers report a member who awaits approval (doc/api/members.md).
    definitions["gitlab.ProjectMember"]["properties"]["membership_state"] = {"type": "string"}
    # A note that has only quick actions is not stored (lib/api/notes.rb).
    paths["/api/v4/projects/1/merge_requests/1/notes"]["post"]["responses"]["202"] = {}
    document["paths"] = {name: paths.get(re.sub(r"{\w+}", "1", name), {}) for name in templates}
    return Description(document)
