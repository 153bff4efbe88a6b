"""A small Django shop, used by docs/how-to/django.md and the services benchmark."""
