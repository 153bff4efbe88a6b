"""The laws of masking a `.env` file."""

from __future__ import annotations

import base64
import string

from hypothesis import given
from hypothesis import strategies as st

from waggle.isolation.sandbox.env_masking import mask_env_text

SECRETS = st.text(string.ascii_letters + string.digits, min_size=21, max_size=40).map(
    lambda text: f"q7{text}Z"
)
NAMES = st.sampled_from(["API_KEY", "STRIPE", "db.password", "PUBLIC_URL", "TOKEN_TTL"])
VALUES = st.sampled_from([
    "@", "a b @", "@,@", "Bearer @", "https://@.example.com", "https://example.com/@/x",
    "https://@@@example.com", "https://example.com?@", "https://example.com?@=1",
    "https://example.com#x=@", "redis://:@@@localhost", "postgres://a:x/@#@@localhost:1/a",
    "postgres://localhost/a?password=@", "jdbc:sqlserver://localhost;pwd=@", "@@@example.com",
    "http://localhost/a,https://u:@@@example.com", "http://localhost?to=https://example.com/@",
    "${A:-@}", "${A}@", "$@", "$(echo @)", '[1, {\\"@\\": [\\"@\\"]}]', "/run/@", "x\\n@",
])  # fmt: skip
"""Each `@` stands for a secret, and `@@` for the character itself."""
LINES = st.sampled_from([
    "{name}={value}", "export {name} = {value} # note", '{name}="{value}"', "{name}='{value}'",
    "{name}=`{value}`", '{name}="a\n{value}\nb"', '{name}="{value}', "{name}='a'{value}",
    "# {name}={value}", "{name}=1 # {value}", '{name}="1" # {value}', "{name}= # {value}",
    "run {value}", "{name}=1 B={value}", "TOKEN: {value}",
])  # fmt: skip


@st.composite
def templates(draw: st.DrawFn) -> str:
    """Draw the text of a file, with a null character wherever it has a secret."""
    lines = []
    for line, name, value in draw(st.lists(st.tuples(LINES, NAMES, VALUES), max_size=6)):
        marked = value.replace("@@@", "\0\1").replace("@@", "\1").replace("@", "\0")
        lines.append(line.format(name=name, value=marked.replace("\1", "@")))
    return draw(st.sampled_from(["", "\ufeff"])) + draw(st.sampled_from(["\n", "\r\n"])).join(lines)


@given(templates(), SECRETS, st.randoms(use_true_random=False))
def test_result_is_the_same_for_all_secrets_of_one_shape(template, secret, random) -> None:
    other = f"q7{''.join(random.choices(string.ascii_letters, k=len(secret) - 3))}Z"
    first, second = (mask_env_text(template.replace("\0", text)) for text in (secret, other))
    assert first == second


@given(templates(), SECRETS)
def test_names_stay(template: str, secret: str) -> None:
    masked = mask_env_text(template.replace("\0", secret))
    assert mask_env_text(masked.text).names == masked.names


@given(st.text(st.sampled_from("Aa1_=\"'`\\#$:/@{}[],-. \n\r\ue000\udc80é²")) | st.text())
def test_any_text_can_be_masked(text: str) -> None:
    for whole in (text, f"A={text}", f"A=http://{text}"):
        mask_env_text(whole).text.encode(errors="surrogateescape")


@given(NAMES, SECRETS, SECRETS)
def test_grant_reveals_only_its_own_variable(name: str, granted: str, other: str) -> None:
    masked = mask_env_text(f"{name}='{granted}'\nOTHER={other}\n", [name])
    assert masked.text == f"{name}='{granted}'" + mask_env_text(f"\nOTHER={other}\n").text
    assert masked.masked_names == ("OTHER",)


@given(st.binary(min_size=8, max_size=64))
def test_encoded_key_still_decodes_to_its_length(key: bytes) -> None:
    for encode, decode in (
        (base64.b64encode, base64.b64decode),
        (base64.urlsafe_b64encode, base64.urlsafe_b64decode),
        (base64.b32encode, base64.b32decode),
        (base64.b16encode, base64.b16decode),
    ):
        value = mask_env_text(f"KEY={encode(key).decode()}").text.removeprefix("KEY=")
        assert len(decode(value)) == len(key)
