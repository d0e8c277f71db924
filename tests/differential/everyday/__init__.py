"""Times everyday operations with default settings, beside their peers. See scripts/benchmarks/everyday."""
