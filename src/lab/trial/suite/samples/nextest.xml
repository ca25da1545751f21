<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="nextest-run" tests="4" skipped="0" failures="3" errors="0" uuid="9ead1164-1174-4c01-99e1-1c36bebc1c14" timestamp="2026-12-31T17:06:11.289+00:00" time="0.021">
    <testsuite name="store" tests="4" skipped="0" errors="0" failures="3">
        <testcase name="test_passes" classname="store" timestamp="2026-12-31T17:06:11.290+00:00" time="0.009"/>
        <testcase name="test_counts_twice" classname="store" timestamp="2026-12-31T17:06:11.290+00:00" time="0.009">
            <failure message="thread &apos;test_counts_twice&apos; (27796) panicked at src/lib.rs:6:5" type="test failure with exit code 101">thread &apos;test_counts_twice&apos; (27796) panicked at src/lib.rs:6:5:
assertion `left == right` failed
  left: 21
 right: 20
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace</failure>
            <system-out>
running 1 test
test test_counts_twice ... FAILED

failures:

failures:
    test_counts_twice

test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 4 filtered out; finished in 0.00s

</system-out>
            <system-err>retrying after connection reset by peer

thread &apos;test_counts_twice&apos; (27796) panicked at src/lib.rs:6:5:
assertion `left == right` failed
  left: 21
 right: 20
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
</system-err>
        </testcase>
        <testcase name="test_raises_another_error" classname="store" timestamp="2026-12-31T17:06:11.299+00:00" time="0.009">
            <failure message="thread &apos;test_raises_another_error&apos; (27800) panicked at src/lib.rs:14:38" type="test failure with exit code 101">thread &apos;test_raises_another_error&apos; (27800) panicked at src/lib.rs:14:38:
called `Option::unwrap()` on a `None` value
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace</failure>
            <system-out>
running 1 test
test test_raises_another_error ... FAILED

failures:

failures:
    test_raises_another_error

test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 4 filtered out; finished in 0.00s

</system-out>
            <system-err>
thread &apos;test_raises_another_error&apos; (27800) panicked at src/lib.rs:14:38:
called `Option::unwrap()` on a `None` value
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
</system-err>
        </testcase>
        <testcase name="test_stops_at_the_error" classname="store" timestamp="2026-12-31T17:06:11.301+00:00" time="0.009">
            <failure message="thread &apos;test_stops_at_the_error&apos; (27801) panicked at src/lib.rs:10:80" type="test failure with exit code 101">thread &apos;test_stops_at_the_error&apos; (27801) panicked at src/lib.rs:10:80:
called `Result::unwrap()` on an `Err` value: Os { code: 104, kind: ConnectionReset, message: &quot;Connection reset by peer&quot; }
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace</failure>
            <system-out>
running 1 test
test test_stops_at_the_error ... FAILED

failures:

failures:
    test_stops_at_the_error

test result: FAILED. 0 passed; 1 failed; 0 ignored; 0 measured; 4 filtered out; finished in 0.00s

</system-out>
            <system-err>
thread &apos;test_stops_at_the_error&apos; (27801) panicked at src/lib.rs:10:80:
called `Result::unwrap()` on an `Err` value: Os { code: 104, kind: ConnectionReset, message: &quot;Connection reset by peer&quot; }
note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace
</system-err>
        </testcase>
    </testsuite>
</testsuites>
