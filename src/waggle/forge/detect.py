"""Derives the forge and the repository from the URL of a git remote."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from contextlib import closing
from urllib.parse import quote, unquote, urlsplit

import httpx

from waggle.base.errors import WaggleError
from waggle.base.utils.model import Model
from waggle.base.utils.process import run_process
from waggle.base.utils.text import sanitize_line
from waggle.forge.http import HttpOptions
from waggle.forge.http_transport import HttpTransport, Response, TransportError
from waggle.forge.model import ForgeLocation
from waggle.forge.traits import ForgeTraits, load_traits
from waggle.isolation.catalog.forges import FORGES, ForgeKind

SSH_TIMEOUT_S = 10
_ALL_TRAITS = {traits.kind: traits for traits in map(load_traits, reversed([*FORGES]))}
"""One for each API, in the order in which a server is probed."""
_WEB_HOSTS = dict(item for traits in _ALL_TRAITS.values() for item in traits.hosts.items())
_SCP_PATTERN = re.compile(r"(?:[^/]*@)?(\[[0-9a-fA-F:]+\]|[^/:@\[\]]+):(?!:)(.+)")
_SEGMENT_PATTERN = re.compile(r"(?!\.+$)[\w.+-]+")
_HOST_PATTERN = re.compile(r"[\w.:-]+")
_SETTINGS_HINT = "Set `kind`, `url` and `repository` under [forge] in .waggle.toml."


class RemoteAddress(Model, frozen=True, kw_only=True):
    """The parts of a remote's URL, without its credentials."""

    host: str
    origin: str
    """Where the web server probably is. For SSH, that is HTTPS on the default port."""
    segments: tuple[str, ...]
    """The path, without `.git`."""
    is_http: bool


def parse_remote_url(remote_url: str) -> RemoteAddress | None:
    """Return the parts of a URL, or None if it is malformed or names a local repository."""
    if "://" not in remote_url and (scp := _SCP_PATTERN.fullmatch(remote_url)):
        remote_url = f"ssh://{scp[1]}/{scp[2]}"
    try:
        parts = urlsplit(remote_url)
        host, port = parts.hostname or "", parts.port
    except ValueError:
        return None  # a port that is not a number, or a stray bracket
    is_http = parts.scheme in {"http", "https"}
    if not _HOST_PATTERN.fullmatch(host) or not (
        is_http or parts.scheme in {"ssh", "git", "git+ssh", "ssh+git"}
    ):
        return None
    host = _WEB_HOSTS.get(host, host)
    scheme = parts.scheme if is_http and host not in _WEB_HOSTS else "https"
    origin = f"{scheme}://{f'[{host}]' if ':' in host else host}"
    if is_http and port not in {None, 443 if parts.scheme == "https" else 80}:
        origin += f":{port}"
    path = unquote(parts.path).strip("/").removesuffix(".git")
    segments = tuple(filter(None, path.split("/")))
    return RemoteAddress(host=host, origin=origin, segments=segments, is_http=is_http)


def resolve_remote_url(
    remote_url: str, environ: Mapping[str, str], forge_url: str = ""
) -> RemoteAddress | None:
    """Return the parts of a URL, with an SSH alias replaced by the host that ssh connects to.

    The host of a public forge or of `forge_url` is no alias, even if ssh reaches it by a tunnel.
    """
    remote, home = parse_remote_url(remote_url), parse_remote_url(forge_url)
    if not remote or remote.is_http or remote.host in {*_WEB_HOSTS, home.host if home else ""}:
        return remote
    # ssh matches the name as it is spelled, and git runs GIT_SSH_COMMAND with -G too.
    alias = re.findall(rf"(?i)(?<![^@/\[]){re.escape(remote.host)}(?=[]:/]|$)", remote_url)[:1]
    argv = ["/bin/sh", "-c", f'{environ.get("GIT_SSH_COMMAND") or "ssh"} -G -- "$@"', "ssh", *alias]
    result = run_process(argv, cwd=os.sep, environ=environ, timeout_s=SSH_TIMEOUT_S)
    found = re.search(r"(?m)^hostname ([\w.-]+)$", result.stdout.decode(errors="replace"))
    # A certificate is for the domain name, not for the IP address or local name that ssh uses.
    if not found or ("." in remote.host and re.fullmatch(r"[\d.]+|[^.]+", found[1])):
        return remote
    return parse_remote_url(f"ssh://{found[1]}/{quote('/'.join(remote.segments))}")


def detect_forge(
    remote_url: str,
    options: HttpOptions,
    kind: ForgeKind | None = None,
    url: str = "",
    repository: str = "",
) -> ForgeLocation:
    """Return the repository behind a remote. `kind`, `url` and `repository` override its parts.

    A self-hosted forge of unknown kind is recognized by its version endpoint, without a token.
    """
    remote = resolve_remote_url(remote_url, options.environ, url)
    home = parse_remote_url(url) if url else None
    if url and not (home and home.is_http):
        raise WaggleError(
            "invalid",
            "the forge's URL is not an http:// or https:// address; nothing was changed",
            "Use the address of the forge's home page, such as https://git.example.com.",
        )
    address = home or remote
    if address is None or not (remote or repository):
        raise WaggleError(
            "invalid",
            "waggle cannot find the project on GitHub, GitLab or Gitea, because the URL of its "
            "git remote names no host. Nothing was changed",
            _SETTINGS_HINT,
        )
    kind = load_traits(kind).kind if kind else _find_kind_by_host(address.host)
    segments = remote.segments if remote else ()
    if home:
        prefixes = [home.segments]
    elif address.is_http and address.host not in _WEB_HOSTS:
        prefixes = _list_prefixes(segments, kind, repository)
    else:
        prefixes = [()]  # paths for SSH leave out the forge's sub-path
    prefix = prefixes[0]
    if kind is None or len(prefixes) > 1:
        kind, prefix = _probe_forge(address.origin, prefixes, kind, options)
    if remote and remote.is_http and segments[: len(prefix)] == prefix:
        segments = segments[len(prefix) :]
    repository = repository or "/".join(segments if FORGES[kind].has_subgroups else segments[-2:])
    _validate_repository(repository, kind)
    return ForgeLocation(kind=kind, url="/".join([address.origin, *prefix]), repository=repository)


def _find_kind_by_host(host: str) -> ForgeKind | None:
    kinds = (
        kind
        for kind, traits in _ALL_TRAITS.items()
        if host in traits.hosts or host.endswith(traits.host_suffixes)
    )
    return next(kinds, None)


def _list_prefixes(
    segments: tuple[str, ...], kind: ForgeKind | None, repository: str
) -> list[tuple[str, ...]]:
    """Return the sub-paths at which the forge may be. A long path may also mean subgroups."""
    named = tuple(repository.split("/"))
    if segments[-len(named) :] == named:
        return [segments[: -len(named)]]
    if kind and not FORGES[kind].has_subgroups:
        return [segments[:-2]]
    return [segments[:length] for length in range(max(len(segments) - 1, 1))]


def _validate_repository(repository: str, kind: ForgeKind) -> None:
    names = repository.split("/")
    has_valid_length = len(names) == 2 or (len(names) > 2 and FORGES[kind].has_subgroups)
    if not (has_valid_length and all(map(_SEGMENT_PATTERN.fullmatch, names))):
        raise WaggleError(
            "invalid",
            f"'{sanitize_line(repository)}' is not a repository of the form OWNER/NAME; nothing "
            "was changed",
            "Correct the remote's URL, or set `repository` under [forge] in .waggle.toml.",
        )


def _probe_forge(
    origin: str, prefixes: list[tuple[str, ...]], kind: ForgeKind | None, options: HttpOptions
) -> tuple[ForgeKind, tuple[str, ...]]:
    """Return the kind and the sub-path of the first forge that answers."""
    with closing(HttpTransport(options.environ, options.now_ms)) as transport:
        for prefix in prefixes:
            for traits in [_ALL_TRAITS[kind]] if kind else _ALL_TRAITS.values():
                url = "/".join([origin, *prefix]) + traits.probe_path
                try:
                    response = transport.exchange("GET", httpx.URL(url), {})
                except (TransportError, httpx.InvalidURL) as error:
                    raise WaggleError(
                        "unreachable",
                        f"nothing was changed, because waggle cannot reach {origin} to find out "
                        f"whether it is GitHub, GitLab or Gitea: {sanitize_line(str(error))}",
                        f"Check the network and the address. {_SETTINGS_HINT}",
                    ) from None
                if _is_forge_response(traits, response):
                    return traits.kind, prefix
    *names, last = (forge.name for forge in FORGES.values())
    raise WaggleError(
        "not_found",
        f"waggle cannot tell what kind of server {origin} is, because it does not answer like "
        f"{', '.join(names)} or {last}. Nothing was changed",
        _SETTINGS_HINT,
    )


def _is_forge_response(traits: ForgeTraits, response: Response) -> bool:
    """Recognize a forge's version endpoint, including its refusal of anonymous users."""
    return (
        response.status in {200, 401, 403}
        and "json" in response.headers.get("content-type", "")
        and traits.is_probe_response(response.status, response.headers, response.body)
    )
