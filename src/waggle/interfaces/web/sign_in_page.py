"""The pages for a browser that is not signed in. Their text is fixed, so they reveal nothing."""

from __future__ import annotations

from base64 import b64encode
from hashlib import sha256

from starlette.responses import HTMLResponse

from waggle.interfaces.web.sign_ins import (
    LINK_VALID_MINUTES,
    SIGN_IN_VALID_DAYS,
    TokenKind,
    TokenState,
)

# The style is inline, because even the static files need a sign-in.
_STYLE = (
    ":root{color-scheme:light dark}"
    "body{max-width:30em;margin:auto;padding:24px 20px;font:16px/1.5 system-ui,sans-serif}"
    "h1{font-size:22px;line-height:1.3}code{white-space:nowrap}"
    "button{width:100%;padding:12px;font:inherit;font-weight:600}"
)
_CONTENT_SECURITY_POLICY = (
    f"default-src 'none'; style-src 'sha256-{b64encode(sha256(_STYLE.encode()).digest()).decode()}'"
    "; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
_REFUSALS: dict[tuple[TokenKind, TokenState], tuple[str, str]] = {
    ("cookie", "missing"): (
        "You are not signed in",
        (
            "This browser has no sign-in for waggle. If you signed in with another browser, open "
            "this page there."
        ),
    ),
    ("cookie", "expired"): (
        "Your sign-in has expired",
        f"A sign-in lasts {SIGN_IN_VALID_DAYS} days.",
    ),
    ("cookie", "revoked"): ("Your sign-in was revoked", "This browser has been signed out."),
    ("link", "missing"): ("This sign-in link is not valid", "It may be incomplete."),
    ("link", "expired"): (
        "This sign-in link has expired",
        f"A link lasts {LINK_VALID_MINUTES} minutes.",
    ),
    ("link", "revoked"): ("This sign-in link was revoked", "All browsers have been signed out."),
    ("link", "used"): (
        "This sign-in link was already used",
        (
            "Each link signs in only one browser. If it was not you who used it, someone else "
            "may have access, so first run <code>waggle web --sign-out-all</code>."
        ),
    ),
}
_HOW_TO_SIGN_IN = (
    "To sign in, run <code>waggle web --sign-in</code> in the project on your computer, and scan "
    "the QR code or open the link that it prints."
)


def build_invitation() -> HTMLResponse:
    """Return the page of a valid link, whose button signs the browser in."""
    return _build_page(
        "Sign in to waggle",
        f"<p>This browser can then read your project for {SIGN_IN_VALID_DAYS} days. Every change "
        "also needs your passphrase.</p>"
        '<form method="post"><button>Sign in</button></form>',
        200,
    )


def build_refusal(kind: TokenKind, state: TokenState, *, is_write: bool = False) -> HTMLResponse:
    """Return the page that says why a link or cookie in `state` is refused, and how to sign in."""
    title, reason = _REFUSALS[kind, state]
    outcome = "Nothing was done. " if is_write else ""
    response = _build_page(title, f"<p>{outcome}{reason}</p><p>{_HOW_TO_SIGN_IN}</p>", 401)
    response.headers["WWW-Authenticate"] = "Cookie"  # HTTP requires a challenge with this status
    return response


def build_storage_error(title: str) -> HTMLResponse:
    """Return the page for a sign-in or sign-out that could not be saved."""
    text = "<p>waggle could not save that. Check that your computer's disk is not full, and retry."
    return _build_page(title, f"{text}</p>", 503)


def _build_page(title: str, body: str, status: int) -> HTMLResponse:
    html = (
        '<!doctype html><html lang="en"><head><meta charset="utf-8">'
        '<meta name="viewport" content="width=device-width, initial-scale=1">'
        f"<title>{title}</title><style>{_STYLE}</style></head>"
        f"<body><main><h1>{title}</h1>{body}</main></body></html>"
    )
    return HTMLResponse(html, status, {"Content-Security-Policy": _CONTENT_SECURITY_POLICY})
