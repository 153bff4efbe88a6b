"""Commands that render the state as Markdown files and import an edited QUEUE.md."""
