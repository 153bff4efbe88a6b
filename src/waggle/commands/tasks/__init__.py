"""Commands for tasks. `output` holds their result types and text output."""
