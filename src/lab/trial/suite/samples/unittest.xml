<?xml version="1.0" encoding="UTF-8"?>
<testsuites>
	<testsuite name="test_store.TestStore-20261231170610" tests="5" file="test_store.py" time="0.004" timestamp="2026-12-31T17:06:10" failures="1" errors="2" skipped="1">
		<testcase classname="test_store.TestStore" name="test_passes" time="0.000" timestamp="2026-12-31T17:06:10" file="test_store.py" line="5"/>
		<testcase classname="test_store.TestStore" name="test_counts_twice" time="0.003" timestamp="2026-12-31T17:06:10" file="test_store.py" line="8">
			<failure type="AssertionError" message="21 != 20"><![CDATA[Traceback (most recent call last):
  File "/home/user/test_store.py", line 10, in test_counts_twice
    self.assertEqual(21, 20)
AssertionError: 21 != 20
]]></failure>
			<system-out><![CDATA[retrying after connection reset by peer
]]></system-out>
		</testcase>
		<testcase classname="test_store.TestStore" name="test_raises_another_error" time="0.000" timestamp="2026-12-31T17:06:10" file="test_store.py" line="15">
			<error type="KeyError" message="'key'"><![CDATA[Traceback (most recent call last):
  File "/home/user/test_store.py", line 17, in test_raises_another_error
    {}["key"]
    ~~^^^^^^^
KeyError: 'key'
]]></error>
		</testcase>
		<testcase classname="test_store.TestStore" name="test_stops_at_the_error" time="0.000" timestamp="2026-12-31T17:06:10" file="test_store.py" line="12">
			<error type="ConnectionResetError" message="[Errno 104] Connection reset by peer"><![CDATA[Traceback (most recent call last):
  File "/home/user/test_store.py", line 13, in test_stops_at_the_error
    assert put(timeout=2) is None
           ^^^^^^^^^^^^^^
  File "/home/user/test_store.py", line 27, in put
    raise ConnectionResetError(104, "Connection reset by peer")
ConnectionResetError: [Errno 104] Connection reset by peer
]]></error>
		</testcase>
		<testcase classname="test_store.TestStore" name="test_is_skipped" time="0.000" timestamp="2026-12-31T17:06:10" file="test_store.py" line="21">
			<skipped type="skip" message="not today"/>
		</testcase>
	</testsuite>
</testsuites>
