"""The Linux sandbox, built with Bubblewrap.

A run's worktree is mounted at the repository's path, and only tools are visible beyond it. Anything
that contains absolute paths (virtual environments, editable installs, node_modules, build caches)
therefore works unchanged and refers to the candidate. The user's files, waggle's store and keys,
and other runs are inaccessible, and every process ends with the sandbox.
"""

from __future__ import annotations

import functools
import hashlib
import os
import sysconfig
from collections.abc import Callable, Mapping, Sequence
from typing import Literal

from msgspec import structs

from waggle.base.git.locate import Repository
from waggle.base.utils.files import read_file, write_file
from waggle.isolation.sandbox import (
    bazel,
    host_tools,
    landlock,
    mounts,
    object_snapshot,
    overlays,
    ports,
    symlinks,
    system_mounts,
)
from waggle.isolation.sandbox.base import (
    BROKER_VARIABLE,
    SCRIPT_PYTHON,
    SCRIPTS_DIR,
    SUPERVISOR_SCRIPTS,
    Capabilities,
    ProgramStart,
    Sandbox,
    require_on_path,
)
from waggle.isolation.sandbox.cloning import copy_path
from waggle.isolation.sandbox.host_settings import (
    SettingsFile,
    find_client_settings,
    write_redacted_copy,
)
from waggle.isolation.sandbox.mounts import (
    EMPTY_FILE,
    Mount,
    MountTable,
    Overlay,
    Provisions,
)
from waggle.isolation.sandbox.network import confinement, launcher
from waggle.isolation.sandbox.policy import SandboxPolicy, deny_all_keys
from waggle.isolation.sandbox.service_spec import POSTGRES_SOCKET_DIR
from waggle.isolation.worktree import run_dirs
from waggle.isolation.worktree.run_dirs import Worktree

SANDBOX_RUNTIME_DIR = "/run/waggle"
"""The directory in a sandbox that holds waggle's own files."""
_RUN_TMP_DIR = os.path.join(SANDBOX_RUNTIME_DIR, "tmp")
"""Where the run's temporary directory is visible even if the user's /tmp is mounted over /tmp."""
_HANDOVER_SOCKET = f"{SANDBOX_RUNTIME_DIR}/proxy"
_BWRAP_BASE_ARGS = (
    "bwrap", "--die-with-parent", "--new-session", "--unshare-pid", "--unshare-ipc",
    "--unshare-uts", "--unshare-cgroup-try", "--cap-drop", "ALL",
)  # fmt: skip
"""The isolation options.

Without its own session, a sandbox could inject input into the user's terminal. Without dropping
capabilities, a sandbox started by root could regain access to the disk.
"""


class BubblewrapSandbox(Sandbox):
    """Creates the sandboxes of one race."""

    name = "bubblewrap"
    capabilities = Capabilities(
        withholds_secrets=True,
        has_own_home=True,
        confines_writes=True,
        hides_waggle_files=True,
        hides_files=True,
        blocks_sockets=True,
        keeps_repository_path=True,
        has_private_network=True,
        restricts_network=True,
        ends_processes=True,
        runs_unattended=True,
    )

    def __init__(
        self,
        repository: Repository,
        runs_dir: str,
        policy: SandboxPolicy,
        environ: Mapping[str, str],
        *,
        supports_overlays: bool = True,
        supports_views: bool = True,
        use_user_namespace: bool = True,
    ) -> None:
        super().__init__(repository, runs_dir, policy, environ)
        self.supports_overlays = supports_overlays
        self.supports_views = supports_views
        """Whether read-only overlays can be mounted, which writable ones imply."""
        if not supports_views:
            self.capabilities = structs.replace(self.capabilities, blocks_sockets=False)
        self.use_user_namespace = use_user_namespace
        """Whether to create a user namespace, which every user except root needs."""
        name = os.path.basename(repository.common_dir).removesuffix(".git") or "repository"
        self.repo_root = os.path.realpath(repository.work_tree or f"{SANDBOX_RUNTIME_DIR}/{name}")
        """The repository's path in the sandbox. A bare repository has none, so it is given one."""
        self.logical_home = self.home
        """The home directory as $HOME names it, possibly through a symlink."""
        self.home = os.path.realpath(self.logical_home)
        if f"{self.home}/".startswith(f"{self.repo_root}/") or self.home == "/":
            # The home directory is inside the repository or does not exist, so give it its own
            # path.
            self.home = self.logical_home = f"{SANDBOX_RUNTIME_DIR}/home"

    @functools.cached_property
    def _provisionable_paths(self) -> list[str]:
        return mounts.list_provisionable_paths(self.repository)

    @functools.cached_property
    def _tool_paths(self) -> list[str]:
        environments = [os.path.join(self.repo_root, path) for path in self._provisionable_paths]
        paths = host_tools.find_tool_paths(self.home, self.environ, environments)
        paths += host_tools.find_linked_var_tools(self.home, self.environ.get("PATH", ""))
        return [path for path in paths if not f"{path}/".startswith(f"{self.repo_root}/")]

    @functools.cached_property
    def _link_targets(self) -> list[str]:
        paths = self._provisionable_paths
        links = (symlinks.resolve_provisioned_link(self.repository, path) for path in paths)
        return list(filter(None, links))

    def hides_path(self, path: str) -> bool:
        real = os.path.realpath(path)
        if not os.path.exists(real) or host_tools.is_system_path(real, self.home):
            return False
        visible = [
            "/dev",
            "/proc",
            *(self.repo_root, *self._tool_paths, *self.policy.readable, *self.policy.writable),
            *host_tools.list_cache_dirs(self.home, self.environ).values(),
            *bazel.find_output_roots(self.home, self.environ),
            *self._link_targets,
        ]
        known = [os.path.realpath(item) for item in (*visible, *self.private_paths)]
        if host_tools.is_within(real, known) or real in {*host_tools.TEMPORARY_DIRS, self.home}:
            return False
        files = self.settings.read_files()
        known += host_tools.SYSTEM_PATHS  # the directories above them exist too
        known += [os.path.realpath(file.location.path) for file in files if file.text is not None]
        return not any(host_tools.is_within(item, [real]) for item in known)

    def list_socket_gaps(self, tree: Worktree) -> list[str]:
        try:
            listing = read_file(overlays.get_gaps_path(_get_views_dir(tree)))
        except FileNotFoundError:
            return []
        return os.fsdecode(listing).split("\0")

    def provision_worktree(
        self, tree: Worktree, prepared: Worktree | None = None, withheld: Sequence[str] = ()
    ) -> None:
        """Provide a run with what git does not track: environments, submodules and setup output."""
        if not self._is_provisioned(tree, sandboxed=True):
            self._set_object_alternates(tree)
            method: Literal["mounts", "copies"] = "mounts" if self.supports_overlays else "copies"
            provisions = mounts.provision_files(
                self.repository,
                tree,
                self._provisionable_paths,
                prepared,
                method=method,
                withheld=withheld,
            )
            if prepared is not None and not self.supports_overlays:
                mounts.copy_caches(prepared, tree)
            mounts.write_provisions(tree, self._mask_secrets(tree, provisions))

    def provision_layered(self, tree: Worktree, lower: Worktree) -> None:
        """Provide a run that is layered over the checkout `lower` with the same mounts."""
        self._set_object_alternates(tree)
        provisions = mounts.read_provisions(lower) or Provisions()
        free_paths = tuple(
            path for path in provisions.mounts if run_dirs.is_path_free(tree.tree, path)
        )
        links = {
            path: target
            for path, target in provisions.links.items()
            if run_dirs.is_path_free(tree.tree, path)
        }
        provisions = structs.replace(provisions, mounts=free_paths, links=links, lower=lower)
        mounts.write_provisions(tree, self._mask_secrets(tree, provisions))

    def _set_object_alternates(self, tree: Worktree) -> None:
        objects = run_dirs.list_object_dirs(self.repository)
        run_dirs.write_alternates(
            tree, [f"{SANDBOX_RUNTIME_DIR}/objects/{n}" for n, _ in enumerate(objects)]
        )

    def get_home_dir(self, tree: Worktree) -> str:  # noqa: ARG002  # the same for all runs
        return self.home

    def to_sandbox_path(self, tree: Worktree, path: str) -> str:
        for host_dir, sandbox_dir in ((tree.tree, self.repo_root), (tree.tmp, _RUN_TMP_DIR)):
            if f"{path}/".startswith(f"{host_dir}/"):
                return os.path.normpath(os.path.join(sandbox_dir, os.path.relpath(path, host_dir)))
        raise ValueError(path)

    def wrap_command(
        self,
        tree: Worktree,
        argv: Sequence[str],
        environ: Mapping[str, str],
        *,
        network: bool,
        broker_socket: str | None = None,
        exposed_paths: Sequence[str] = (),
        is_key_allowed: Callable[[str], bool] = deny_all_keys,
        directory: str = "",
    ) -> ProgramStart:
        table = MountTable(_get_views_dir(tree) if self.supports_views else None)
        system_mounts.mount_system_dirs(table)
        self._mount_home(table, tree)
        env = self.settings.build_env(environ, is_key_allowed, network=network)
        settings_files = self.settings.read_files()
        cwd = os.path.join(self.repo_root, directory) if directory else self.repo_root
        self._mount_exposed_paths(
            table,
            [
                *exposed_paths,
                *self._tool_paths,
                *self.settings.find_named_paths(settings_files, env),
                *host_tools.find_command_installations(argv, cwd, self.home),
            ],
        )
        self._mount_settings(table, tree, settings_files, env)
        self._mount_repository(table, tree)
        self._mount_supervisor(table)
        if not network or self.policy.registry_credentials:
            self._mask_client_settings(table, tree)
        self._mount_moved_dirs(table, tree, env)
        self._mount_bazel_roots(table, tree)
        self._mount_git_objects(table, tree, include_new=not network)
        self._mount_symlink_targets(table, tree)
        if network and self.policy.proxy and (handover := self.policy.proxy.handover_socket):
            table.add_mount(_HANDOVER_SOCKET, Mount(option="--bind", source=handover, is_dir=False))
        if broker_socket is not None:
            table.add_mount(
                f"{SANDBOX_RUNTIME_DIR}/door",
                Mount(option="--bind", source=broker_socket, is_dir=False),
            )
        self._hide_private_paths(table)
        for path in exposed_paths:
            self._copy_untracked_file(tree, path)
        env |= _build_path_env(cwd, self.logical_home, environ)
        env |= host_tools.build_home_variables(self.logical_home, env)
        if network and (self.policy.withholds_caches or not self.supports_overlays):
            env |= host_tools.build_store_variables(self.home, self.environ, self.home)
        if broker_socket is not None:
            env[BROKER_VARIABLE] = f"{SANDBOX_RUNTIME_DIR}/door"
        require_on_path(argv[0], env)
        user_args = ("--unshare-user", "--uid", str(os.getuid()), "--gid", str(os.getgid()))
        forwarded = self.policy.map_forwarded_ports(network=network)
        inner_forwarder = (*SCRIPT_PYTHON, f"{SANDBOX_RUNTIME_DIR}/ports.py")
        sandbox_argv = [
            *ports.build_forwarder_argv((*SCRIPT_PYTHON, ports.__file__), forwarded, "outside"),
            *self._build_overlay_argv(table.create_overlay_dirs_and_get_args()),
            *_BWRAP_BASE_ARGS,
            *(() if network and not self.is_proxied else ("--unshare-net",)),
            *table.build_bwrap_args(),
            *(user_args if self.use_user_namespace else ()),
            *("--remount-ro", "/", "--chdir", cwd, "--"),
            *(self._build_network_argv() if network else ()),
            *ports.build_forwarder_argv(inner_forwarder, forwarded, "inside"),
            *self.build_supervisor_argv(SANDBOX_RUNTIME_DIR),
        ]
        return ProgramStart(argv=(*sandbox_argv, *argv), cwd=tree.run_dir, env=env)

    def _hide_private_paths(self, table: MountTable) -> None:
        """Cover waggle's own files, and the sockets that no view is known to disconnect."""
        for path in self.private_paths:
            table.hide_path(path)
        if not self.capabilities.blocks_sockets:
            system_mounts.hide_listed_sockets(table)

    def _build_network_argv(self) -> tuple[str, ...]:
        """Return the command that connects a sandbox to its proxy, or guards a shared network."""
        if self.policy.proxy is None:
            return _build_socket_blocker_argv()
        proxy = structs.replace(self.policy.proxy, handover_socket=_HANDOVER_SOCKET)
        arguments = confinement.build_launcher_args("listen", proxy)
        return (*SCRIPT_PYTHON, f"{SANDBOX_RUNTIME_DIR}/launcher.py", *arguments)

    def _mount_supervisor(self, table: MountTable) -> None:
        """Mount what the services' supervisor needs, if the program has one."""
        if (supervisor := self.policy.supervisor) is None:
            return
        for name in SUPERVISOR_SCRIPTS:
            script = Mount(option="--ro-bind", source=f"{SCRIPTS_DIR}/{name}", is_dir=False)
            table.add_mount(f"{SANDBOX_RUNTIME_DIR}/{name}", script)
        if supervisor.socket_dir is not None:
            table.add_mount(POSTGRES_SOCKET_DIR, _build_private_mount(supervisor.socket_dir))

    def _mount_home(self, table: MountTable, tree: Worktree) -> None:
        """Mount the run's home directory, with the caches of the user's tools."""
        prepared = _get_setup_worktree(tree)
        table.add_symlink_chain(self.logical_home)
        for mount_point in (*host_tools.TEMPORARY_DIRS, _RUN_TMP_DIR):
            table.add_mount(mount_point, _build_private_mount(tree.tmp))
        table.add_mount(self.home, _build_private_mount(tree.home))
        if prepared is not None and self.supports_overlays:
            home = Overlay(os.path.join(tree.overlay_dir, "home"), [prepared.home], tree.home)
            table.add_overlay(home, {self.home: "."}, remove_conflicts=True)
        names = (
            *host_tools.STORE_DIRS,
            *(() if self.policy.withholds_caches else host_tools.CACHE_DIRS),
        )
        for name, path in host_tools.list_cache_dirs(self.home, self.environ, names).items():
            if prepared is None and not os.path.isdir(path):
                continue  # neither the user nor a setup has filled it
            real = os.path.realpath(path)
            if host_tools.is_within(real, [self.repo_root]):
                continue  # the run has its own copy
            if os.path.isdir(real):
                table.add_symlink_chain(path)
            if self.supports_overlays:
                self._mount_overlay(table, tree, name, real, {real: "."})
            elif os.path.isdir(real):
                table.expose_path(real)

    def _mount_settings(
        self,
        table: MountTable,
        tree: Worktree,
        files: Sequence[SettingsFile],
        env: Mapping[str, str],
    ) -> None:
        """Mount the user's settings files, or copies of them without their credentials."""
        for n, file in enumerate(files):
            path, source = file.location.get_path_for(env), os.path.realpath(file.location.path)
            if file.text is None:
                table.hide_path(source)
            elif path == file.location.path and not file.is_redacted:
                table.expose_path(path)
            else:
                if file.is_redacted:
                    source = os.path.join(tree.run_dir, "settings", str(n))
                    write_redacted_copy(file, source)
                table.add_symlink_chain(path)
                mount = Mount(option="--ro-bind", source=source, is_dir=False)
                table.add_mount(os.path.realpath(path), mount)

    def _mask_client_settings(self, table: MountTable, tree: Worktree) -> None:
        """Cover the clients' git-ignored settings with empty ones, for tests and setup."""
        granted = [
            os.path.realpath(path) for path in (*self.policy.readable, *self.policy.writable)
        ]
        for n, path in enumerate(find_client_settings(self.repo_root, self._provisionable_paths)):
            if path not in granted:
                source = os.path.join(tree.run_dir, f"client-settings-{n}")
                write_file(source, b"{}\n" if ".json" in os.path.basename(path) else b"")
                table.add_mount(path, Mount(option="--ro-bind", source=source, is_dir=False))

    def _mount_moved_dirs(self, table: MountTable, tree: Worktree, env: Mapping[str, str]) -> None:
        """Give the run its own directory wherever a variable such as XDG_CACHE_HOME points."""
        for name, path in host_tools.list_moved_dirs(env).items():
            real = os.path.realpath(path)
            is_provided = table.find_enclosing_mount(real) not in {None, *host_tools.TEMPORARY_DIRS}
            if is_provided or table.has_mount(real) or real == os.sep:
                continue
            self._mount_own_dir(table, tree, name, path)

    def _mount_bazel_roots(self, table: MountTable, tree: Worktree) -> None:
        """Replace Bazel's output roots with the run's own, which hold the user's downloads."""
        for root in bazel.find_output_roots(self.home, self.environ):
            real = os.path.realpath(root)
            if host_tools.is_within(real, [self.repo_root, *self.policy.writable]):
                continue  # the run has its own copy, or may use the user's
            self._mount_own_dir(table, tree, _name_bazel_overlay(real), root)
            for path in bazel.list_install_dirs(real):
                table.expose_path(path)
            if self.supports_overlays and not self.policy.withholds_caches:
                for path in bazel.list_download_dirs(real, self.repo_root):
                    self._mount_overlay(table, tree, _name_bazel_overlay(path), path, {path: "."})

    def _mount_own_dir(self, table: MountTable, tree: Worktree, name: str, path: str) -> None:
        """Mount a directory of the run at `path`, which starts with what setup wrote there."""
        prepared = _get_setup_worktree(tree)
        real = os.path.realpath(path)
        table.add_symlink_chain(path)
        upper = mounts.get_overlay_upper_dir(tree, name)
        os.makedirs(upper, exist_ok=True)
        table.add_mount(real, _build_private_mount(upper))
        if prepared is not None and self.supports_overlays:
            lower = mounts.get_overlay_upper_dir(prepared, name)
            overlay = Overlay(os.path.dirname(upper), [lower])
            table.add_overlay(overlay, {real: "."}, remove_conflicts=True)

    def _mount_exposed_paths(self, table: MountTable, exposed_paths: Sequence[str]) -> None:
        for path in exposed_paths:
            real = os.path.realpath(path)
            is_in_repo = f"{real}/".startswith(f"{self.repo_root}/")
            # The sandbox has its own devices and processes, but /dev/shm holds ordinary files.
            is_virtual = path.startswith(("/dev/", "/proc/")) and not real.startswith("/dev/shm/")  # noqa: S108
            if is_in_repo or is_virtual or host_tools.is_too_broad_to_expose(real, self.home):
                continue
            if host_tools.is_special_file(real):
                continue  # a command line, a setting or a link names it, which is not a grant
            table.add_symlink_chain(path)
            if not table.has_mount(real):
                table.expose_path(path)
        for path in self.policy.readable:
            if path in self.socket_grants:
                table.expose_with_sockets(path)
            else:
                table.expose_live(path)
        for path in self.policy.writable:
            table.expose_path(path, writable=True)

    def _mount_repository(self, table: MountTable, tree: Worktree) -> None:
        """Mount the run's worktree at the repository's path, with its provisioned files."""
        table.add_symlink_chain(self.repository.work_tree or self.repo_root)
        provisions = mounts.read_provisions(tree) or Provisions()
        if provisions.lower:
            overlay = Overlay(
                os.path.join(tree.overlay_dir, "beneath"), [provisions.lower.tree], tree.tree
            )
            table.add_overlay(overlay, {self.repo_root: "."})
        else:
            table.add_mount(
                self.repo_root, Mount(option="--bind", source=tree.tree, layers=(tree.tree,))
            )
        mount_points = {os.path.join(self.repo_root, path): path for path in provisions.mounts}
        if mount_points:
            self._mount_overlay(table, tree, "tree", self.repo_root, mount_points)
        for path, real in provisions.links.items():
            name = mounts.name_link_overlay(path)
            self._mount_overlay(table, tree, name, real, {os.path.join(self.repo_root, path): "."})
        git_dir, common_dir = self.repository.git_dir, self.repository.common_dir
        for name, path, mount_point in (
            ("modules", f"{git_dir}/modules", os.path.realpath(f"{git_dir}/modules")),
            ("lfs", f"{common_dir}/lfs", f"{self.repo_root}/.git/lfs"),
        ):
            if self.supports_overlays:
                self._mount_overlay(table, tree, name, path, {mount_point: "."})
        command = os.path.join(sysconfig.get_path("scripts"), "waggle")
        table.add_mount(
            f"{SANDBOX_RUNTIME_DIR}/bin/waggle", Mount(option="--symlink", source=command)
        )
        for program in (landlock.__file__, launcher.__file__, ports.__file__):
            mount_point = f"{SANDBOX_RUNTIME_DIR}/{os.path.basename(program)}"
            table.add_mount(mount_point, Mount(option="--ro-bind", source=program, is_dir=False))

    def _mount_symlink_targets(self, table: MountTable, tree: Worktree) -> None:
        """Also mount symlink targets at their real paths, which the programs in them refer to.

        The path of another worktree is redirected to the run's own, so that a package installed
        from there resolves to the candidate.
        """
        for real in (mounts.read_provisions(tree) or Provisions()).links.values():
            other_worktree = symlinks.find_containing_worktree(self.repository, real)
            if (
                other_worktree
                and not f"{self.repo_root}/".startswith(f"{other_worktree}/")
                and table.is_subtree_empty(other_worktree)
            ):
                table.add_mount(other_worktree, Mount(option="--symlink", source=self.repo_root))
            elif not (
                other_worktree and table.has_mount(other_worktree)
            ) and not host_tools.is_too_broad_to_expose(real, self.home):
                table.expose_path(real)

    def _mount_git_objects(self, table: MountTable, tree: Worktree, *, include_new: bool) -> None:
        """Mount the user's git objects, without newer loose objects unless `include_new` is set.

        This hides other candidates from a process that has network access. Packs are safe to expose
        because waggle packs only loose objects that are older than the snapshot. The mounts are
        direct, because a view would go on showing packs that git has replaced.
        """
        for n, path in enumerate(run_dirs.list_object_dirs(self.repository)):
            mount_point = f"{SANDBOX_RUNTIME_DIR}/objects/{n}"
            if n or include_new:
                table.add_mount(mount_point, _build_direct_mount(path))
                if os.path.exists(f"{path}/info/alternates"):  # they are already listed
                    table.add_mount(f"{mount_point}/info/alternates", EMPTY_FILE)
            else:
                loose = object_snapshot.provide_snapshot(self.repository, tree)
                table.add_mount(mount_point, _build_direct_mount(loose))
                table.add_mount(f"{mount_point}/pack", _build_direct_mount(f"{path}/pack"))

    def _mount_overlay(
        self, table: MountTable, tree: Worktree, name: str, path: str, mount_points: dict[str, str]
    ) -> None:
        """Mount parts of the user's directory `path` as an overlay, with setup's changes on top."""
        prepared = _get_setup_worktree(tree)
        lower_dirs = [path]
        if prepared is not None:
            lower_dirs = [mounts.get_overlay_upper_dir(prepared, name), path]
            if name == "tree":
                lower_dirs = [prepared.tree, lower_dirs[0], mounts.create_mask_layer(tree), path]
        table.add_overlay(Overlay(os.path.join(tree.overlay_dir, name), lower_dirs), mount_points)

    def _copy_untracked_file(self, tree: Worktree, path: str) -> None:
        """Copy a named file that git does not track from the user's working tree into the run."""
        relative_path = os.path.relpath(os.path.realpath(path), self.repo_root)
        if os.path.realpath(path) in self.private_paths:
            return
        if not relative_path.startswith("../") and all(
            run_dirs.is_path_free(layer, relative_path) for layer in mounts.list_tree_layers(tree)
        ):
            copy_path(path, os.path.join(tree.tree, relative_path))
            run_dirs.exclude_paths(tree, [relative_path], fresh=False)

    def _build_overlay_argv(self, args: Sequence[str]) -> tuple[str, ...]:
        """Return the command that runs overlays.py in a private namespace, if it has `args`."""
        if not args:
            return ()
        as_root = ("--user", "--map-root-user") if self.use_user_namespace else ()
        unshare_argv = ("unshare", "--mount", "--propagation", "slave", *as_root)
        return (*unshare_argv, *SCRIPT_PYTHON, overlays.__file__, *args, "--")


def _name_bazel_overlay(path: str) -> str:
    return f"bazel-{hashlib.sha256(os.fsencode(path)).hexdigest()[:16]}"


def _get_views_dir(tree: Worktree) -> str:
    return os.path.join(tree.run_dir, "views")


def _build_socket_blocker_argv() -> tuple[str, ...]:
    """Return the command that blocks other processes' abstract sockets on a shared network."""
    if landlock.get_abi_version() < landlock.SCOPING_MIN_ABI:
        return ()
    return (*SCRIPT_PYTHON, f"{SANDBOX_RUNTIME_DIR}/landlock.py", "--")


def _build_private_mount(directory: str) -> Mount:
    """Return a mount of one of the run's own directories, whose symlinks are disposable."""
    return Mount(option="--bind", source=directory, layers=(directory,), remove_conflicts=True)


def _build_direct_mount(directory: str) -> Mount:
    return Mount(option="--ro-bind", source=directory, is_direct=True)


def _get_setup_worktree(tree: Worktree) -> Worktree | None:
    provisions = mounts.read_provisions(tree)
    return provisions.prepared if provisions else None


def _build_path_env(cwd: str, home: str, environ: Mapping[str, str]) -> dict[str, str]:
    """Return the environment variables that point to locations in the sandbox."""
    path = environ.get("PATH") or os.defpath
    temp_variables = {name: "/tmp" for name in ("TMPDIR", "TMP", "TEMP") if name in environ}  # noqa: S108
    return {
        **temp_variables,
        "PWD": cwd,
        "HOME": home,
        "PATH": f"{SANDBOX_RUNTIME_DIR}/bin{os.pathsep}{path}",
    }
