"""What the benchmarks in Python share. The Makefile puts the parent directory on PYTHONPATH."""
