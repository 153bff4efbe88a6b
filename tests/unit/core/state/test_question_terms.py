"""A refusal of a question's terms has its problem as a field."""

import pytest

from waggle.core.state.question_terms import TermsError, require_reachable_lead


def test_refusal_has_the_bare_problem() -> None:
    with pytest.raises(TermsError) as caught:
        require_reachable_lead(3, 2)
    assert caught.value.code == "usage"
    assert "out of reach" in caught.value.problem
    assert caught.value.message == f"{caught.value.problem}. Nothing was done"
