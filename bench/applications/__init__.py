"""Whether a pass can be believed on applications; see bench/applications/README.md."""
