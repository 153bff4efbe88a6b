"""One declaration for each tool whose files, variables or registries a run may need.

A relative path is in the home directory, unless its field says otherwise.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, TypeAlias

from msgspec import Struct

Syntax: TypeAlias = Literal["lines", "properties", "xml", "shell", "credentials"]
"""`lines` covers INI, TOML, YAML and JSON. A `credentials` file contains nothing else."""


class HostTool(Struct, frozen=True, kw_only=True):
    """Where a package manager, version manager or task runner keeps its files."""

    installations: tuple[str, ...] = ()
    """Its programs and libraries, which a run can read."""
    path_variables: tuple[str, ...] = ()
    """The variables that point to more of those."""
    mixed_dirs: tuple[str, ...] = ()
    """Directories with credentials or personal data beside those. They are never exposed whole."""
    caches: tuple[str, ...] = ()
    """Caches, which a run can use without modifying them."""
    package_dirs: tuple[str, ...] = ()
    """Further caches, from which tests load packages. On macOS, a run gets only these."""
    stores: tuple[str, ...] = ()
    """Downloads beside the user's own programs. A run writes to them only through an overlay."""
    moving_variables: Mapping[str, str] = {}
    """The variables that move a directory out of the home directory, with that directory."""
    inherited_files: Mapping[Syntax, tuple[str, ...]] = {}
    """Settings that it looks for in the home directory and in every directory above a project."""
    settings_files: Mapping[Syntax, tuple[str, ...]] = {}
    """Its other settings. A base name can be a glob."""
    file_variables: Mapping[Syntax, tuple[str, ...]] = {}
    """The variables that name a settings file, in either letter case."""
    project_files: tuple[str, ...] = ()
    """A project's files that may take a registry's credentials from a variable."""
    task_files: tuple[str, ...] = ()
    """A project's files from which the program of this name takes its commands."""
    registry_hosts: tuple[str, ...] = ()
    """Its public registries, which every network allow-list includes."""
    registry_variables: tuple[str, ...] = ()
    """Patterns for the start of the variables that configure downloads, but not publishing."""
    sensitive_globs: Mapping[Literal["shell", "settings", "code"], tuple[str, ...]] = {}
    """A project's files that the shell loads for it, that configure it, or that it runs."""


TOOLS: Mapping[str, HostTool] = {
    "home directory": HostTool(
        installations=(".local/bin", ".local/lib"),
        mixed_dirs=(
            ".local", ".config", "Library", "Library/Application Support", "Library/Caches",
        ),
        moving_variables={
            "XDG_CONFIG_HOME": ".config", "XDG_CACHE_HOME": ".cache",
            "XDG_DATA_HOME": ".local/share", "XDG_STATE_HOME": ".local/state",
        },
    ),
    "node": HostTool(
        installations=(
            ".nvm", ".volta", ".local/share/fnm", ".fnm", ".nodenv",
            "Library/Application Support/fnm",
        ),
        path_variables=("NVM_DIR", "VOLTA_HOME", "NODE_PATH", "NODENV_ROOT", "FNM_DIR"),
        caches=("Library/Caches/node-gyp",),
        inherited_files={"lines": (".node-version", ".nvmrc")},
    ),
    "npm": HostTool(
        caches=(".npm",),
        moving_variables={"NPM_CONFIG_CACHE": ".npm", "npm_config_cache": ".npm"},
        inherited_files={"lines": (".npmrc",)},
        settings_files={"lines": ("/etc/npmrc", "/opt/homebrew/etc/npmrc", "/usr/local/etc/npmrc")},
        file_variables={"lines": ("NPM_CONFIG_USERCONFIG", "NPM_CONFIG_GLOBALCONFIG")},
        project_files=(".npmrc",),
        task_files=("package.json",),
        registry_hosts=("registry.npmjs.org", "registry.npmjs.com"),
        registry_variables=("NPM_", "NODE_AUTH_"),
        sensitive_globs={"settings": ("**/.npmrc",)},
    ),
    "pnpm": HostTool(
        installations=(".local/share/pnpm", "Library/pnpm"),
        path_variables=("PNPM_HOME",),
        stores=(".local/share/pnpm",),
        moving_variables={"PNPM_HOME": ".local/share/pnpm"},
        settings_files={
            "lines": (
                ".config/pnpm/rc", ".config/pnpm/config.yaml", "Library/Preferences/pnpm/rc",
                "Library/Preferences/pnpm/config.yaml",
            ),
        },
        task_files=("package.json",),
        registry_variables=("PNPM_",),
        sensitive_globs={"settings": ("**/.pnpmfile.cjs",)},
    ),
    "yarn": HostTool(
        caches=(".cache/yarn", ".yarn/berry/cache", "Library/Caches/Yarn"),
        moving_variables={"YARN_CACHE_FOLDER": ".cache/yarn"},
        inherited_files={"lines": (".yarnrc", ".yarnrc.yml")},
        project_files=(".yarnrc", ".yarnrc.yml"),
        task_files=("package.json",),
        registry_hosts=("registry.yarnpkg.com", "repo.yarnpkg.com"),
        registry_variables=("YARN_",),
        sensitive_globs={"settings": ("**/.yarnrc", "**/.yarnrc.yml", "**/.yarn/**")},
    ),
    "corepack": HostTool(
        caches=("Library/Caches/node/corepack",),
        package_dirs=(".cache/node/corepack",),
        moving_variables={"COREPACK_HOME": ".cache/node/corepack"},
        registry_variables=("COREPACK_",),
    ),
    "bun": HostTool(
        installations=(".bun/bin",),
        path_variables=("BUN_INSTALL",),
        caches=(".bun/install/cache",),
        settings_files={"lines": (".bunfig.toml", ".config/.bunfig.toml")},
        project_files=("bunfig.toml",),
        registry_variables=("BUN_",),
    ),
    "deno": HostTool(
        installations=(".deno/bin",),
        caches=("Library/Caches/deno",),
        registry_hosts=("jsr.io", "npm.jsr.io", "deno.land"),
        registry_variables=("DENO_AUTH_",),
    ),
    "playwright": HostTool(
        installations=(".cache/ms-playwright", "Library/Caches/ms-playwright"),
        path_variables=("PLAYWRIGHT_BROWSERS_PATH",),
    ),
    "python": HostTool(
        installations=(".pyenv", "Library/Python"),
        path_variables=("VIRTUAL_ENV", "PYENV_ROOT", "PYTHONPATH"),
        inherited_files={"lines": (".python-version",)},
        sensitive_globs={
            "code": ("**/setup.py", "**/conftest.py", "**/sitecustomize.py", "**/*.pth"),
        },
    ),
    "pip": HostTool(
        path_variables=("PIP_FIND_LINKS", "PIP_CONSTRAINT"),
        caches=(".cache/pip", "Library/Caches/pip"),
        moving_variables={"PIP_CACHE_DIR": ".cache/pip"},
        settings_files={
            "lines": (
                ".config/pip/pip.conf", ".pip/pip.conf", "Library/Application Support/pip/pip.conf",
                "/etc/pip.conf", "/Library/Application Support/pip/pip.conf",
            ),
        },
        file_variables={"lines": ("PIP_CONFIG_FILE",), "credentials": ("PIP_CLIENT_CERT",)},
        project_files=("requirements.txt",),
        registry_hosts=("pypi.org", "files.pythonhosted.org"),
        registry_variables=("PIP_",),
        sensitive_globs={"settings": ("**/pip.conf",)},
    ),
    "uv": HostTool(
        installations=(
            ".local/share/uv", "Library/Application Support/uv/python",
            "Library/Application Support/uv/tools",
        ),
        path_variables=("UV_PYTHON_INSTALL_DIR", "UV_TOOL_DIR", "UV_FIND_LINKS", "UV_CONSTRAINT"),
        caches=(".cache/uv", "Library/Caches/uv"),
        stores=(".local/share/uv",),
        moving_variables={"UV_CACHE_DIR": ".cache/uv"},
        inherited_files={"lines": ("uv.toml",)},
        settings_files={
            "lines": (".config/uv/uv.toml", ".config/uv/.python-version", "/etc/uv/uv.toml"),
            "credentials": (".local/share/uv/credentials/credentials.toml",),
        },
        file_variables={"lines": ("UV_CONFIG_FILE",), "credentials": ("SSL_CLIENT_CERT",)},
        registry_variables=("UV_(?!PUBLISH)",),
    ),
    "poetry": HostTool(
        installations=("Library/Application Support/pypoetry/venv",),
        caches=("Library/Caches/pypoetry",),
        package_dirs=(".cache/pypoetry",),
        moving_variables={
            "POETRY_CACHE_DIR": ".cache/pypoetry", "POETRY_CONFIG_DIR": ".config/pypoetry",
        },
        settings_files={
            "lines": (
                ".config/pypoetry/config.toml", "Library/Application Support/pypoetry/config.toml",
            ),
            "credentials": (
                ".config/pypoetry/auth.toml", "Library/Application Support/pypoetry/auth.toml",
            ),
        },
        registry_variables=("POETRY_(?!PYPI_TOKEN)",),
    ),
    "pdm": HostTool(
        settings_files={
            "lines": (".config/pdm/config.toml", "Library/Application Support/pdm/config.toml"),
        },
        registry_variables=("PDM_(?!PUBLISH)",),
    ),
    "pipenv": HostTool(
        package_dirs=(".local/share/virtualenvs",),
        moving_variables={"WORKON_HOME": ".local/share/virtualenvs"},
        project_files=("Pipfile",),
        registry_variables=("PIPENV_",),
    ),
    "hatch": HostTool(
        caches=("Library/Application Support/hatch/env",),
        package_dirs=(".local/share/hatch",),
    ),
    "pipx": HostTool(
        installations=(".local/share/pipx", "Library/Application Support/pipx"),
        path_variables=("PIPX_HOME",),
    ),
    "conda": HostTool(
        installations=("miniconda3", "anaconda3", "miniforge3"),
        path_variables=("CONDA_PREFIX",),
        settings_files={
            "lines": (
                ".condarc", ".mambarc", ".conda/.condarc", ".config/conda/.condarc",
                ".config/conda/condarc", "/etc/conda/.condarc",
            ),
        },
        file_variables={"lines": ("CONDARC", "MAMBARC")},
        registry_hosts=("conda.anaconda.org", "repo.anaconda.com"),
        registry_variables=("CONDA_", "MAMBA_"),
    ),
    "tox": HostTool(task_files=("tox.ini", "tox.toml")),
    "cargo": HostTool(
        installations=(".cargo/bin", ".cargo/env"),
        mixed_dirs=(".cargo",),
        package_dirs=(".cargo/registry", ".cargo/git"),
        moving_variables={"CARGO_HOME": ".cargo"},
        inherited_files={"lines": (".cargo/config", ".cargo/config.toml")},
        settings_files={"credentials": (".cargo/credentials", ".cargo/credentials.toml")},
        registry_hosts=("index.crates.io", "static.crates.io", "crates.io"),
        registry_variables=("CARGO_(?!REGISTRY_TOKEN)",),
        sensitive_globs={
            "settings": ("**/.cargo/config.toml", "**/.cargo/config"),
            "code": ("**/build.rs",),
        },
    ),
    "rustup": HostTool(
        installations=(".rustup",),
        path_variables=("RUSTUP_HOME",),
        inherited_files={"lines": ("rust-toolchain", "rust-toolchain.toml")},
        registry_hosts=("static.rust-lang.org",),
        registry_variables=("RUSTUP_",),
    ),
    "go": HostTool(
        installations=("go/bin", "sdk", ".goenv"),
        path_variables=("GOROOT", "GOENV_ROOT"),
        mixed_dirs=("go",),
        caches=(".cache/go-build", "Library/Caches/go-build"),
        package_dirs=("go/pkg",),
        moving_variables={"GOPATH": "go", "GOMODCACHE": "go/pkg", "GOCACHE": ".cache/go-build"},
        inherited_files={"lines": (".go-version",)},
        settings_files={"lines": (".config/go/env", "Library/Application Support/go/env")},
        file_variables={"lines": ("GOENV",)},
        registry_hosts=("proxy.golang.org", "sum.golang.org"),
        registry_variables=("GOPROXY$", "GOSUMDB$"),
    ),
    "java": HostTool(
        installations=(".sdkman", ".jenv", "Library/Java/JavaVirtualMachines"),
        path_variables=("SDKMAN_DIR", "JAVA_HOME", "JENV_ROOT", "CLASSPATH"),
        inherited_files={"lines": (".java-version",)},
        registry_variables=("_?JAVA_(?:TOOL_)?OPT(?:ION)?S$",),
    ),
    "maven": HostTool(
        path_variables=("MAVEN_HOME", "M2_HOME"),
        package_dirs=(".m2/repository", ".m2/wrapper"),
        settings_files={
            "xml": (".m2/settings.xml", ".m2/toolchains.xml"),
            "shell": (".mavenrc",),
            "credentials": (".m2/settings-security.xml",),
        },
        project_files=(".mvn/settings.xml",),
        registry_hosts=("repo.maven.apache.org", "repo1.maven.org"),
        registry_variables=("MAVEN_(?!GPG)", "MVNW?_"),
    ),
    "gradle": HostTool(
        path_variables=("GRADLE_HOME",),
        caches=(".gradle/caches", ".gradle/wrapper"),
        moving_variables={"GRADLE_USER_HOME": ".gradle"},
        settings_files={
            "lines": (".gradle/init.gradle", ".gradle/init.gradle.kts", ".gradle/init.d/*"),
            "properties": (".gradle/gradle.properties",),
        },
        registry_hosts=(
            "plugins.gradle.org", "plugins-artifacts.gradle.org", "services.gradle.org",
        ),
        registry_variables=("GRADLE_", "ORG_GRADLE_"),
    ),
    "bazelisk": HostTool(
        package_dirs=(".cache/bazelisk",),
        moving_variables={"BAZELISK_HOME": ".cache/bazelisk"},
    ),
    "sbt": HostTool(
        settings_files={
            "lines": (".sbt/repositories",),
            "credentials": (".sbt/.credentials", ".ivy2/.credentials"),
        },
        registry_variables=("SBT_", "COURSIER_"),
    ),
    "android": HostTool(
        installations=("Library/Android/sdk",),
        path_variables=("ANDROID_HOME", "ANDROID_SDK_ROOT"),
        registry_hosts=("maven.google.com", "dl.google.com"),
    ),
    "ruby": HostTool(
        installations=(".rbenv", ".rvm", ".rubies"),
        path_variables=("RBENV_ROOT", "RUBYLIB"),
        inherited_files={"lines": (".ruby-version",)},
    ),
    "gem": HostTool(
        installations=(".gem/ruby", ".local/share/gem/ruby"),
        path_variables=("GEM_HOME", "GEM_PATH"),
        settings_files={"lines": (".gemrc", ".config/gem/gemrc")},
        file_variables={"lines": ("GEMRC",)},
        registry_hosts=("rubygems.org", "api.rubygems.org", "index.rubygems.org"),
    ),
    "bundler": HostTool(
        moving_variables={"BUNDLE_USER_HOME": ".bundle"},
        settings_files={"lines": (".bundle/config",)},
        file_variables={"lines": ("BUNDLE_USER_CONFIG",)},
        registry_variables=("BUNDLE_",),
    ),
    "composer": HostTool(
        caches=("Library/Caches/composer",),
        moving_variables={"COMPOSER_HOME": ".composer"},
        settings_files={
            "lines": (".composer/config.json", ".config/composer/config.json"),
            "credentials": (".composer/auth.json", ".config/composer/auth.json"),
        },
        registry_hosts=("repo.packagist.org", "packagist.org"),
        registry_variables=("COMPOSER_",),
    ),
    "dotnet": HostTool(
        path_variables=("DOTNET_ROOT",),
        package_dirs=(".nuget/packages",),
        moving_variables={"NUGET_PACKAGES": ".nuget/packages"},
        inherited_files={"xml": ("NuGet.Config", "nuget.config")},
        settings_files={"xml": (".nuget/NuGet/NuGet.Config",)},
        registry_hosts=("api.nuget.org",),
        registry_variables=("NUGET_",),
    ),
    "hex": HostTool(
        # Mix cannot even read a list of dependencies without Hex, and builds some with Rebar.
        installations=(".mix/archives", ".mix/elixir"),
        path_variables=("MIX_ARCHIVES",),
        registry_hosts=("repo.hex.pm", "builds.hex.pm"),
        registry_variables=("HEX_",),
    ),
    "cc": HostTool(
        path_variables=(
            "LD_LIBRARY_PATH", "LIBRARY_PATH", "CPATH", "PKG_CONFIG_PATH", "DYLD_LIBRARY_PATH",
            "DYLD_FALLBACK_LIBRARY_PATH",
        ),
    ),
    "xcode": HostTool(
        installations=("Library/Developer/Toolchains",),
        path_variables=("DEVELOPER_DIR", "SDKROOT"),
    ),
    "cuda": HostTool(path_variables=("CUDA_HOME",)),
    "flutter": HostTool(path_variables=("FLUTTER_ROOT",)),
    "perl": HostTool(path_variables=("PERL5LIB",)),
    "openssl": HostTool(path_variables=("OPENSSL_CONF",)),
    "proto": HostTool(path_variables=("PROTO_HOME",)),
    "opam": HostTool(installations=(".opam",)),
    "ghcup": HostTool(installations=(".ghcup",)),
    "juliaup": HostTool(installations=(".juliaup",)),
    "make": HostTool(task_files=("Makefile", "makefile", "GNUmakefile")),
    "just": HostTool(task_files=("justfile", "Justfile")),
    "mise": HostTool(
        installations=(
            ".local/share/mise", ".local/state/mise/trusted-configs",
            ".local/state/mise/ignored-configs",
        ),
        path_variables=("MISE_INSTALLS_DIR",),
        moving_variables={
            "MISE_CONFIG_DIR": ".config/mise", "MISE_DATA_DIR": ".local/share/mise",
            "MISE_STATE_DIR": ".local/state/mise", "MISE_CACHE_DIR": ".cache/mise",
        },
        inherited_files={"lines": ("mise.toml", ".mise.toml", "mise.local.toml")},
        settings_files={
            "lines": (".config/mise/*.toml", ".config/mise/conf.d/*.toml", ".config/mise.toml"),
        },
        file_variables={"lines": ("MISE_GLOBAL_CONFIG_FILE", "MISE_CONFIG_FILE")},
        sensitive_globs={
            "shell": ("**/mise.toml", "**/.mise.toml", "**/mise.local.toml", "**/.mise/**"),
        },
    ),
    "asdf": HostTool(
        installations=(".asdf",),
        path_variables=("ASDF_DIR", "ASDF_DATA_DIR"),
        inherited_files={"lines": (".tool-versions",)},
        settings_files={"lines": (".asdfrc",)},
        file_variables={"lines": ("ASDF_CONFIG_FILE",)},
        sensitive_globs={"shell": ("**/.tool-versions",)},
    ),
    "direnv": HostTool(
        installations=(".local/share/direnv/allow",),
        moving_variables={"DIRENV_CONFIG": ".config/direnv"},
        settings_files={
            "lines": (".config/direnv/direnv.toml",),
            "shell": (".config/direnv/direnvrc", ".config/direnv/lib/*.sh"),
        },
        sensitive_globs={"shell": ("**/.envrc",)},
    ),
    "autoenv": HostTool(
        sensitive_globs={"shell": ("**/.autoenv", "**/.autoenv.zsh", "**/.env.fish")},
    ),
    "nix": HostTool(
        installations=(".nix-profile",),
        settings_files={"lines": (".config/nix/nix.conf",)},
    ),
    "homebrew": HostTool(
        installations=(".linuxbrew", "homebrew"),
        path_variables=("HOMEBREW_PREFIX",),
    ),
    "bash": HostTool(
        settings_files={"shell": (".profile", ".bash_profile", ".bashrc")},
        file_variables={"shell": ("BASH_ENV",)},
    ),
    "netrc": HostTool(
        settings_files={"credentials": (".netrc",)},
        file_variables={"credentials": ("NETRC",)},
    ),
    "private registries": HostTool(registry_variables=("ARTIFACTORY_", "NEXUS_", "CODEARTIFACT_")),
}  # fmt: skip
