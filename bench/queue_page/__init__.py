"""What the page of the merge queue costs with few changes and with many."""
