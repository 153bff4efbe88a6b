"""The credentials of AWS, Google Cloud and Azure, which only a client that uses that cloud gets."""

from __future__ import annotations

from msgspec import Struct

from waggle.isolation.clients import get_client, providers
from waggle.isolation.clients.files import ClientConfig


class Cloud(Struct, frozen=True, kw_only=True):
    """Where a cloud's SDK looks for credentials."""

    name: providers.CloudName
    variable_pattern: str
    directory: str
    """The directory with its settings, relative to the home directory."""
    directory_variable: str = ""
    """The variable that relocates `directory`."""
    files: tuple[str, ...]
    """What the SDK reads in `directory`."""


CLOUDS = (
    Cloud(
        name="aws",
        variable_pattern="AWS_",
        directory=".aws",
        files=("config", "credentials", "sso/cache", "cli/cache", "login/cache"),
    ),
    Cloud(
        name="google",
        variable_pattern="GOOGLE_|GCLOUD_|CLOUDSDK_",
        directory=".config/gcloud",
        directory_variable="CLOUDSDK_CONFIG",
        files=("application_default_credentials.json", "active_config", "configurations"),
    ),
    Cloud(
        name="azure",
        variable_pattern="AZURE_|IDENTITY_HEADER$|MSI_SECRET$",
        directory=".azure",
        directory_variable="AZURE_CONFIG_DIR",
        files=(
            "config", "clouds.config", "azureProfile.json", "msal_token_cache.json",
            "service_principal_entries.json",
        ),
    ),
)  # fmt: skip


def select_clouds(client: str | None, config: ClientConfig) -> list[Cloud]:
    """Return the clouds that `client` uses according to its `config`."""
    selectors = get_client(client).cloud_selectors
    return [cloud for cloud in CLOUDS if config.has_setting(selectors.get(cloud.name, "(?!)"))]
