"""Tests the mutation tester tests/mutations/run: which code it mutates, and which mutations it counts as caught.

A `Trial` runs a test with all uncaught ("alive") mutations switched on, and bisects them if the test fails. A mutation
is caught only if the test fails with it alone, and passes without any.

A `Result` has a test's failure, which is empty if it passed, and the mutations whose code it reached. `broken` lists
the tests that fail without any mutation."""

import random

import pytest
from mutations import main, tree
from mutations.source import mutations_of

SOURCE = """/* if (a < b) */
static bool is_late(const struct job *job, int now)
{
    ASSERT(now > 0);
    const int end = job->start + 1, other = 2;
    log_warn(job->log, "a == b;");
    for (int i = 0; i < 3; i++)
        job_touch(job, "x < y");
    if (!job->runs)
        return false;
    job->counts.checks++;
    return now >= end;
}
"""


def test_only_code_that_decides_is_mutated():
    """Comments, strings, assertions, log calls, counters and the head of this `for` loop are left alone. An empty
    replacement deletes the statement."""
    assert [(each.line, each.old, each.new) for each in mutations_of("a.c", SOURCE)] == [
        (5, "job->start + 1", "job->start"), (8, 'job_touch(job, "x < y")', ""), (9, "!job->runs", "job->runs"),
        (9, "!job->runs", "false"), (10, "false", "true"), (12, "now >= end", "now > end")]


def test_a_seed_draws_the_same_after_lines_have_moved():
    def ids(text, seed):
        return [each.id for each in main.shuffled(list(mutations_of("a.c", text)), seed)]

    assert ids(SOURCE, 1) == ids("#include <a.h>\n" + SOURCE, 1) != ids(SOURCE, 2)


class Program:
    """A fake build whose test reaches 20 mutations in order, and fails at the first harmful one that is on.

    `seed` is also the number of harmful mutations."""

    def __init__(self, seed):
        chance, one = random.Random(seed), next(mutations_of("a.c", SOURCE))
        self.mutations = [one._replace(id=str(chance.random())) for _ in range(20)]
        self.harmful = set(chance.sample(self.mutations, seed))

    def run(self, _, on):
        for at, each in enumerate(self.mutations):
            if each in on & self.harmful:
                return tree.Result("wrong", set(self.mutations[:at + 1]))
        return tree.Result("", set(self.mutations))


@pytest.mark.parametrize("seed", [0, 1, 2, 7, 20])
def test_exactly_the_harmful_ones_are_caught(seed):
    trial = main.Trial(program := Program(seed))
    trial.run(tree.Test("a", ""))
    assert trial.alive == set(program.mutations) - program.harmful


def test_a_test_that_always_fails_catches_nothing():
    trial = main.Trial(program := Program(0))
    program.run = lambda *_: tree.Result("wrong", set(program.mutations))
    trial.run(tree.Test("a", ""))
    assert (trial.alive, trial.broken) == (set(program.mutations), ["a"])
