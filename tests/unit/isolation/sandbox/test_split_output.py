"""Copying a program's separate streams to its log."""

from waggle.isolation.sandbox.capped_log import KEPT_END_BYTES
from waggle.isolation.sandbox.split_output import StreamCopier


def test_the_log_gets_whole_lines_of_both_streams(tmp_path):
    stdout, stderr, log = (tmp_path / f"a.{suffix}" for suffix in ("stdout", "stderr", "log"))
    stdout.write_bytes(b"one\ntw")
    stderr.write_bytes(b"warning\nfail")
    copier = StreamCopier(str(stdout), str(log))
    copier.copy_new_output(has_ended=False)
    assert log.read_bytes() == b"one\nwarning\n"
    stdout.write_bytes(b"one\ntwo")
    copier.copy_new_output(has_ended=True)
    assert log.read_bytes() == b"one\nwarning\ntwo\nfail"


def test_the_log_counts_what_it_leaves_out_of_a_flood(tmp_path):
    stdout, log = tmp_path / "a.stdout", tmp_path / "a.log"
    (tmp_path / "a.stderr").touch()
    with stdout.open("wb") as file:
        file.write(b"start")
        file.seek(5 * KEPT_END_BYTES - 3)
        file.write(b"end")
    StreamCopier(str(stdout), str(log)).copy_new_output(has_ended=True)
    expected = b"start\n[waggle left out %d bytes here]\nend" % (3 * KEPT_END_BYTES)
    assert log.read_bytes().replace(b"\0", b"") == expected


def test_a_streamed_reply_reaches_the_log_before_its_line_ends(tmp_path):
    stdout, stderr, log = (tmp_path / f"a.{suffix}" for suffix in ("stdout", "stderr", "log"))
    copier = StreamCopier(str(stdout), str(log), is_streamed=True)
    for reply, notices in ((b"I th", b""), (b"I think", b"notice\n")):
        stdout.write_bytes(reply)
        stderr.write_bytes(notices)
        copier.copy_new_output(has_ended=False)
        assert log.read_bytes().startswith(reply)
    assert log.read_bytes() == b"I think\nnotice\n"
