<?xml version="1.0" encoding="utf-8"?><testsuites name="pytest tests"><testsuite name="pytest" errors="0" failures="3" skipped="1" tests="5" time="0.054" timestamp="2026-12-31T17:06:09.975453+00:00" hostname="vm"><testcase classname="test_store.TestStore" name="test_counts_twice" time="0.001"><failure message="AssertionError: 21 != 20">self = &lt;test_store.TestStore testMethod=test_counts_twice&gt;

    def test_counts_twice(self):
        print("retrying after connection reset by peer")
&gt;       self.assertEqual(21, 20)
E       AssertionError: 21 != 20

test_store.py:10: AssertionError</failure></testcase><testcase classname="test_store.TestStore" name="test_is_skipped" time="0.001"><skipped type="pytest.skip" message="not today">/home/user/test_store.py:21: not today</skipped></testcase><testcase classname="test_store.TestStore" name="test_passes" time="0.000" /><testcase classname="test_store.TestStore" name="test_raises_another_error" time="0.000"><failure message="KeyError: 'key'">self = &lt;test_store.TestStore testMethod=test_raises_another_error&gt;

    def test_raises_another_error(self):
        try:
&gt;           {}["key"]
E           KeyError: 'key'

test_store.py:17: KeyError</failure></testcase><testcase classname="test_store.TestStore" name="test_stops_at_the_error" time="0.000"><failure message="ConnectionResetError: [Errno 104] Connection reset by peer">self = &lt;test_store.TestStore testMethod=test_stops_at_the_error&gt;

    def test_stops_at_the_error(self):
&gt;       assert put(timeout=2) is None
               ^^^^^^^^^^^^^^

test_store.py:13: 
_ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ 

timeout = 2

    def put(timeout):
&gt;       raise ConnectionResetError(104, "Connection reset by peer")
E       ConnectionResetError: [Errno 104] Connection reset by peer

test_store.py:27: ConnectionResetError</failure></testcase></testsuite></testsuites>