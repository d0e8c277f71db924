"""Compares the Compose loader with Docker Compose on generated files."""
