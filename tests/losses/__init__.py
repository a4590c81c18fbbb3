"""The table of losses. A *cell* is one mishap to one file of a stopped node.

    story.py    builds a small store that uses all features, and keeps earlier and later copies of it
    facts.py    what that store has acknowledged
    table.py    the kinds of files, the mishaps, and the exceptions that no evidence can reveal
    oracle.py   compares a running node with the facts
    rescue.py   the manual's rescue, and what it may change
    trials.py   the course of a cell, on a single node and in a cluster
    main.py     the command line"""
