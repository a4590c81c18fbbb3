"""What several files of tests/wire share, and no other folder needs. Their fixtures are in conftest.py."""
