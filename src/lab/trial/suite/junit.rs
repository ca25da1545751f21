//! Reader of JUnit XML.
//!
//! The format has no specification, and each runner adds elements and attributes of its own. So
//! this reader takes each `testcase` at any depth, and ignores what it does not know.

use quick_xml::escape::unescape;
use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

use crate::suite::failure::TestFailure;
use crate::suite::test_id::{TestId, TestResult};

/// Number of bytes that are kept of a failure's message, and of its details.
const MAX_TEXT_BYTES: usize = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JunitError {
    #[error("{why} at byte {position}")]
    Syntax { why: String, position: u64 },
    #[error("it ends before its last element does")]
    Incomplete,
    #[error("it has no element `testsuites` or `testsuite`")]
    OtherFormat,
}

/// Returns the results of the tests that were not skipped.
pub fn parse(xml: &str) -> Result<Vec<TestResult>, JunitError> {
    let mut reader = Reader::from_str(xml);
    reader.config_mut().expand_empty_elements = true;
    let mut parser = Parser::default();
    loop {
        let handled = reader.read_event().and_then(|event| match event {
            Event::Eof => Ok(false),
            event => parser.handle(event).map(|()| true),
        });
        let position = reader.buffer_position();
        if !handled.map_err(|error| JunitError::Syntax { why: error.to_string(), position })? {
            return parser.finish();
        }
    }
}

#[derive(Default)]
struct Parser {
    results: Vec<TestResult>,
    has_suite: bool,
    depth: usize,
    /// Test whose element is open, unless it was skipped.
    test: Option<TestResult>,
    /// True inside the first failure of that test.
    is_in_failure: bool,
}

impl Parser {
    fn handle(&mut self, event: Event<'_>) -> Result<(), quick_xml::Error> {
        match event {
            Event::Start(element) => self.open(&element)?,
            Event::End(element) => self.close(element.local_name().as_ref()),
            Event::Text(text) => self.add_details(&text.decode()?),
            Event::CData(text) => self.add_details(&text.decode()?),
            Event::GeneralRef(name) => {
                let reference = format!("&{};", name.decode()?);
                self.add_details(unescape(&reference).as_deref().unwrap_or(&reference));
            }
            _ => {}
        }
        Ok(())
    }

    fn open(&mut self, element: &BytesStart<'_>) -> Result<(), quick_xml::Error> {
        self.depth += 1;
        match (element.local_name().as_ref(), &mut self.test) {
            (b"testsuites" | b"testsuite", _) => self.has_suite = true,
            (b"testcase", _) => {
                let id = TestId {
                    class: attribute(element, "classname")?,
                    name: attribute(element, "name")?,
                    file: attribute(element, "file")?,
                };
                self.test = Some(TestResult { id, failure: None });
            }
            // A wrong result counts even if the runner's next attempt passes.
            (
                b"failure" | b"error" | b"flakyFailure" | b"flakyError",
                Some(TestResult { failure: failure @ None, .. }),
            ) => {
                let kind = attribute(element, "type")?;
                let message = attribute(element, "message")?;
                *failure = Some(TestFailure { kind, message, details: String::new() });
                self.is_in_failure = true;
            }
            (b"skipped", Some(TestResult { failure: None, .. })) => self.test = None,
            _ => {}
        }
        Ok(())
    }

    fn close(&mut self, name: &[u8]) {
        self.depth = self.depth.saturating_sub(1);
        self.is_in_failure = false;
        if name == b"testcase"
            && let Some(mut test) = self.test.take()
        {
            if let Some(failure) = &mut test.failure {
                failure.details = ending(failure.details.trim()).to_owned();
                failure.message.truncate(failure.message.floor_char_boundary(MAX_TEXT_BYTES));
            }
            self.results.push(test);
        }
    }

    fn add_details(&mut self, text: &str) {
        let failure = self.test.as_mut().and_then(|test| test.failure.as_mut());
        if let Some(failure) = failure.filter(|_| self.is_in_failure) {
            failure.details.push_str(text);
        }
    }

    fn finish(self) -> Result<Vec<TestResult>, JunitError> {
        if !self.has_suite {
            Err(JunitError::OtherFormat)
        } else if self.depth > 0 {
            Err(JunitError::Incomplete)
        } else {
            Ok(self.results)
        }
    }
}

fn attribute(element: &BytesStart<'_>, name: &str) -> Result<String, quick_xml::Error> {
    let Some(attribute) = element.try_get_attribute(name)? else { return Ok(String::new()) };
    // A message may refer to a character that XML forbids.
    let value = attribute.normalized_value(XmlVersion::Implicit1_0);
    Ok(value.unwrap_or_else(|_| String::from_utf8_lossy(&attribute.value)).into_owned())
}

/// Returns the end of a long stack trace, because the exception usually comes last.
fn ending(text: &str) -> &str {
    &text[text.ceil_char_boundary(text.len().saturating_sub(MAX_TEXT_BYTES))..]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Files that four runners have written for the same five tests.
    const SAMPLES: [&str; 4] = [
        include_str!("samples/nextest.xml"),
        include_str!("samples/node.xml"),
        include_str!("samples/pytest.xml"),
        include_str!("samples/unittest.xml"),
    ];

    #[test]
    fn each_runner_reports_the_same_results() {
        for sample in SAMPLES {
            let mut results = parse(sample).unwrap();
            results.sort_by(|a, b| a.id.cmp(&b.id));
            let [counts, passes, raises, stops] = &results[..] else { panic!("{results:#?}") };
            assert_eq!((&*passes.id.name, &passes.failure), ("test_passes", &None));
            let reason = |test: &TestResult| test.failure.as_ref().unwrap().reason().to_lowercase();
            assert!(reason(counts).contains("21") && !reason(counts).contains("reset"), "{sample}");
            assert!(!reason(raises).contains("reset"), "{sample}");
            assert!(reason(stops).contains("reset"), "{sample}");
        }
    }

    #[test]
    fn no_beginning_of_a_file_reads_as_a_whole_one() {
        for sample in SAMPLES.map(str::trim_end) {
            assert!((0..sample.len()).all(|end| parse(&sample[..end]).is_err()));
        }
        assert_eq!(parse("<html><testcase/></html>"), Err(JunitError::OtherFormat));
    }

    #[test]
    fn a_rerun_hides_no_failure() {
        let xml = "<testsuite><testcase><flakyFailure message='2 != 1'/></testcase></testsuite>";
        assert_eq!(parse(xml).unwrap()[0].failure.as_ref().unwrap().reason(), "2 != 1");
    }

    #[test]
    fn references_are_resolved_and_only_the_first_failure_counts() {
        let xml = "<testsuite><testcase name='a &lt;&#233;' file='&#0;'>\
                   <failure>1 &amp; 2</failure>\
                   <error message='teardown'>3</error><skipped/></testcase></testsuite>";
        let [result] = &parse(xml).unwrap()[..] else { panic!() };
        assert_eq!(result.id.to_string(), "a <é");
        assert_eq!(result.failure.as_ref().unwrap().reason(), "1 & 2");
    }
}
