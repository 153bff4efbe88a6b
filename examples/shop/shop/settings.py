"""Development settings. DATABASE_URL comes from the environment, or else from .env."""

import os
from pathlib import Path
from urllib.parse import urlsplit

_dotenv = Path(__file__).parents[1] / ".env"
for _line in _dotenv.read_text().split() if _dotenv.exists() else ():
    os.environ.setdefault(*_line.split("=", 1))
_url = urlsplit(os.environ["DATABASE_URL"])

DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.postgresql",
        "HOST": _url.hostname,
        "PORT": _url.port,
        "USER": _url.username,
        "PASSWORD": _url.password,
        "NAME": _url.path.removeprefix("/"),
    }
}
DEBUG = True
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["shop"]
ROOT_URLCONF = "shop.urls"
SECRET_KEY = "development"  # noqa: S105 - the shop is never deployed
