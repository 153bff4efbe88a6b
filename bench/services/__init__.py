"""The benchmark of the services that every run gets."""
