"""What a command says when the log could not be fetched."""

from waggle.base.git.remote_errors import RemoteProblem
from waggle.core.sync.git_sync import Exchanged
from waggle.workqueue.workers.background_sync import explain_incomplete_fetch


def test_a_denied_fetch_says_how_to_log_in(space):
    problem = RemoteProblem(kind="denied", text="", next_step="Set up a helper.", again=False)
    exchange = Exchanged(
        remote="origin", fetched=False, received={}, pushed=(), own=0, findings=(), trouble=problem
    )
    assert explain_incomplete_fetch(space, [exchange]).endswith("(denied). Set up a helper.")
