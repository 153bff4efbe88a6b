"""A small Django shop, used by examples/shop/README.md and the services benchmark."""
