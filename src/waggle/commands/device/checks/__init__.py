"""`findings` and `protection` let older pickles load. The checks are in `waggle.diagnostics`."""
