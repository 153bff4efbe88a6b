"""The advice on installing bubblewrap suits the distribution and the user."""

import pytest

from waggle.isolation.sandbox.bubblewrap_support import advise_installation


@pytest.mark.parametrize(
    ("os_release", "is_root", "command"),
    [
        ({"ID": "debian"}, True, "`apt install bubblewrap`"),
        ({"ID": "linuxmint", "ID_LIKE": "ubuntu debian"}, False, "`sudo apt install bubblewrap`"),
        ({"ID": "rocky", "ID_LIKE": "rhel centos fedora"}, False, "`sudo dnf install bubblewrap`"),
        ({"ID": "opensuse-leap", "ID_LIKE": "suse opensuse"}, True, "`zypper install bubblewrap`"),
        ({}, False, "package bubblewrap"),
    ],
)
def test_installation_advice(os_release: dict[str, str], command: str, *, is_root: bool) -> None:
    assert command in advise_installation(os_release, is_root=is_root)
