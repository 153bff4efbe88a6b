"""The user is told of a new test file that the test command does not find."""

from __future__ import annotations

from tests.support.queue.gate_project import APP, project, write_test

__all__ = ["project"]


def test_a_verified_change_names_its_test_file_that_never_ran(project):
    test = write_test("self.assertEqual(app.double(2), 4)", "double")
    project.change(
        {
            "app.py": f"{APP}def double(x):\n    return 2 * x\n",
            "tests/test_double.py": test,
            "tests/check_half.py": test.replace("test_double", "test_half"),
            "tests/test_helpers.py": "def make_cart():\n    return []\n",
        }
    )
    project.run_queue()
    (verdict,) = project.list_verdicts()
    assert verdict["kind"] == "verified"
    assert verdict["caveats"][0].endswith(": tests/check_half.py")
