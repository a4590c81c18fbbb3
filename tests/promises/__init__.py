"""One model of the whole product: see machine.py."""
