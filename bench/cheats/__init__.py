"""Ways to pass the tests without doing the work, and the defenses that catch them."""
