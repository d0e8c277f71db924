"""Measures how a manager's costs grow with the number of objects."""
