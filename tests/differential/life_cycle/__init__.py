"""Runs generated projects under Docker Compose and `swarmr deploy`, and compares what happens to them."""
