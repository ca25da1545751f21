"""Prints the name of each test that unittest would run with the same arguments."""

import os
import unittest


def names(test):
    if isinstance(test, unittest.TestSuite):
        return [name for child in test for name in names(child)]
    return [test.id()]


class Listing(unittest.TestProgram):
    def runTests(self):
        if self.testLoader.errors or not names(self.test):
            raise SystemExit("\n".join(self.testLoader.errors) or "no test matches")
        print(*names(self.test), sep="\n")


# The modules refuse to load outside their namespaces, but a listing runs none of their tests.
os.environ["KVRAFT_TEST_NAMESPACES"] = "1"
Listing(module=None)
