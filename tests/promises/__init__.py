"""A model-based test of the whole product. machine.py draws random steps, and the other modules run them on real nodes
and compare each reply with a model that was written from the manual."""
