"""The cost and the accuracy of steps that are decided by counting samples."""
