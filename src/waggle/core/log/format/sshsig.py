"""Ed25519 signatures in the SSH signature format, which plain `git verify-commit` accepts.

See PROTOCOL.sshsig in OpenSSH for the signed blob and the armored signature. This module implements
only the encoding. The `cryptography` package is imported lazily because it is slow to load.
"""

from __future__ import annotations

import base64
import binascii
import hashlib
import struct
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

GIT_NAMESPACE = "git"
_MAGIC = b"SSHSIG"
_BEGIN = "-----BEGIN SSH SIGNATURE-----\n"
_END = "-----END SSH SIGNATURE-----"
_ALGORITHM = b"ssh-ed25519"
_HASH = b"sha512"
_KEY_FIELD = slice(33, 65)
"""The raw key in a signature. It follows the magic, the version and the algorithm's name."""
_SIGNATURE_FIELD = slice(-64, None)
_FORMAT_VERSION = 1
_ARMOR_WIDTH = 70


def _encode_string(data: bytes) -> bytes:
    return struct.pack(">I", len(data)) + data


def _build_signed_blob(message: bytes, namespace: str) -> bytes:
    fields = (namespace.encode(), b"", _HASH, hashlib.sha512(message).digest())
    return _MAGIC + b"".join(map(_encode_string, fields))


def encode_public_key(public_key: bytes) -> bytes:
    """Encode a raw 32-byte Ed25519 public key in the SSH wire format."""
    return _encode_string(_ALGORITHM) + _encode_string(public_key)


def format_public_key(public_key: bytes) -> str:
    """Format a raw public key as one line, as in an authorized_keys file."""
    return f"ssh-ed25519 {base64.b64encode(encode_public_key(public_key)).decode()}"


def sign_message(key: Ed25519PrivateKey, message: bytes, namespace: str = GIT_NAMESPACE) -> str:
    """Return the armored signature of `message`."""
    signature = key.sign(_build_signed_blob(message, namespace))
    return _armor_signature(key.public_key().public_bytes_raw(), namespace, signature)


def _armor_signature(public_key: bytes, namespace: str, signature: bytes) -> str:
    signature_blob = _encode_string(_ALGORITHM) + _encode_string(signature)
    fields = (encode_public_key(public_key), namespace.encode(), b"", _HASH, signature_blob)
    blob = _MAGIC + struct.pack(">I", _FORMAT_VERSION) + b"".join(map(_encode_string, fields))
    text = base64.b64encode(blob).decode()
    rows = "\n".join(text[i : i + _ARMOR_WIDTH] for i in range(0, len(text), _ARMOR_WIDTH))
    return f"{_BEGIN}{rows}\n{_END}"


def verify_and_get_public_key(
    armored: str, message: bytes, namespace: str = GIT_NAMESPACE
) -> bytes:
    """Return the raw public key that signed `message`, or raise ValueError if none did."""
    from cryptography.exceptions import InvalidSignature
    from cryptography.hazmat.primitives.asymmetric.ed25519 import (
        Ed25519PublicKey,
    )

    text = armored.strip()
    try:
        blob = base64.b64decode(text[len(_BEGIN) : -len(_END)])
    except binascii.Error as error:
        raise ValueError("the signature is not base64") from error
    public_key = blob[_KEY_FIELD]
    signature = blob[_SIGNATURE_FIELD]
    # Require the canonical encoding, or anyone could give a signed commit a different id.
    if _armor_signature(public_key, namespace, signature) != text:
        raise ValueError("it is not a canonical Ed25519 SSH signature for this purpose")
    signed_blob = _build_signed_blob(message, namespace)
    try:
        Ed25519PublicKey.from_public_bytes(public_key).verify(signature, signed_blob)
    except InvalidSignature as error:
        raise ValueError("the signature does not match the content") from error
    return public_key
