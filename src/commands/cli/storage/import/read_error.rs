//! Explanation of an input that cannot be read as text.

use std::io;

use encoding_rs::{SHIFT_JIS, UTF_8, WINDOWS_1250, WINDOWS_1251, WINDOWS_1252, WINDOWS_1254};

use super::record::quoted;
use crate::failure::Failure;
use kvraft_text::NotText;

/// Explains an error of reading. Text in another encoding is shown in the most common ones.
pub fn unreadable(error: io::Error) -> Failure {
    let failure = Failure::usage(error.to_string());
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        None => Failure::failed(error.to_string()),
        Some(NotText::Binary { .. }) => {
            failure.next("unpack it, save it as CSV, or read UTF-16 with --encoding utf-16le")
        }
        Some(NotText::Malformed { encoding, word, .. })
            if *encoding == UTF_8 && !word.is_empty() =>
        {
            let common = [WINDOWS_1252, WINDOWS_1250, WINDOWS_1251, WINDOWS_1254, SHIFT_JIS];
            let hints = common.into_iter().filter_map(|encoding| {
                let text = encoding.decode_without_bom_handling_and_without_replacement(word)?;
                let label = encoding.name().to_lowercase();
                Some(format!("if the line has {}, use --encoding {label}", quoted(&*text)))
            });
            let failure = hints.fold(failure, Failure::next);
            failure.next("otherwise, name its encoding with --encoding")
        }
        Some(NotText::Malformed { .. }) => failure,
    }
}
