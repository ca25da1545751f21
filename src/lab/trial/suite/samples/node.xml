<?xml version="1.0" encoding="utf-8"?>
<testsuites>
	<testsuite name="store" time="0.005483" disabled="0" errors="0" tests="5" failures="3" skipped="1" hostname="vm">
		<testcase name="test_passes" time="0.001116" classname="test"/>
		<testcase name="test_counts_twice" time="0.002122" classname="test" failure="21 == 20">
			<failure type="testCodeFailure" message="21 == 20">
Error [ERR_TEST_FAILURE]: 21 == 20
    at async Promise.all (index 0) {
  code: 'ERR_TEST_FAILURE',
  failureType: 'testCodeFailure',
  cause: AssertionError [ERR_ASSERTION]: 21 == 20
      at TestContext.&lt;anonymous> (/home/user/store.test.js:7:12)
      at Test.runInAsyncScope (node:async_hooks:206:9)
      at Test.run (node:internal/test_runner/test:796:25)
      at Suite.processPendingSubtests (node:internal/test_runner/test:526:18)
      at Test.postRun (node:internal/test_runner/test:889:19)
      at Test.run (node:internal/test_runner/test:835:12)
      at async Promise.all (index 0)
      at async Suite.run (node:internal/test_runner/test:1135:7)
      at async Test.processPendingSubtests (node:internal/test_runner/test:526:7) {
    generatedMessage: true,
    code: 'ERR_ASSERTION',
    actual: 21,
    expected: 20,
    operator: '=='
  }
}
			</failure>
		</testcase>
		<testcase name="test_stops_at_the_error" time="0.000176" classname="test" failure="read ECONNRESET">
			<failure type="testCodeFailure" message="read ECONNRESET">
[Error [ERR_TEST_FAILURE]: read ECONNRESET] {
  code: 'ERR_TEST_FAILURE',
  failureType: 'testCodeFailure',
  cause: Error: read ECONNRESET
      at TestContext.&lt;anonymous> (/home/user/store.test.js:9:47)
      at Test.runInAsyncScope (node:async_hooks:206:9)
      at Test.run (node:internal/test_runner/test:796:25)
      at Suite.processPendingSubtests (node:internal/test_runner/test:526:18)
      at Test.postRun (node:internal/test_runner/test:889:19)
      at Test.run (node:internal/test_runner/test:835:12)
      at async Suite.processPendingSubtests (node:internal/test_runner/test:526:7)
}
			</failure>
		</testcase>
		<testcase name="test_raises_another_error" time="0.000161" classname="test" failure="Cannot read properties of undefined (reading 'key')">
			<failure type="testCodeFailure" message="Cannot read properties of undefined (reading 'key')">
[Error [ERR_TEST_FAILURE]: Cannot read properties of undefined (reading 'key')] {
  code: 'ERR_TEST_FAILURE',
  failureType: 'testCodeFailure',
  cause: TypeError [Error]: Cannot read properties of undefined (reading 'key')
      at TestContext.&lt;anonymous> (/home/user/store.test.js:10:51)
      at Test.runInAsyncScope (node:async_hooks:206:9)
      at Test.run (node:internal/test_runner/test:796:25)
      at Suite.processPendingSubtests (node:internal/test_runner/test:526:18)
      at Test.postRun (node:internal/test_runner/test:889:19)
      at Test.run (node:internal/test_runner/test:835:12)
      at async Suite.processPendingSubtests (node:internal/test_runner/test:526:7)
}
			</failure>
		</testcase>
		<testcase name="test_is_skipped" time="0.000211" classname="test">
			<skipped type="skipped" message="true"/>
		</testcase>
	</testsuite>
	<!-- tests 5 -->
	<!-- suites 1 -->
	<!-- pass 1 -->
	<!-- fail 3 -->
	<!-- cancelled 0 -->
	<!-- skipped 1 -->
	<!-- todo 0 -->
	<!-- duration_ms 134.751154 -->
</testsuites>
