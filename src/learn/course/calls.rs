//! The calls of the page. Each takes bytes and returns JSON.
//!
//! The page owns its run, and sends all steps with each move. So tabs do not disturb each other.

use crate::stepper::limits::SCRIPT_BYTES;
use crate::stepper::{COMMANDS, Replayer};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::course::catalog;
use crate::course::script_file::{run_built_in, run_text, too_large};

/// Title of a script from the page that has none.
pub const UNTITLED: &str = "Your script";

#[derive(Default)]
pub struct Calls {
    replayer: Replayer,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Move {
    steps: Vec<String>,
    line: String,
}

impl Calls {
    /// Returns the answer, or the reason for a refusal. Returns `None` for an unknown name.
    pub fn call(&mut self, name: &str, body: &[u8]) -> Option<Result<String, String>> {
        Some(match name {
            "catalog" => Ok(to_json(json!({ "items": catalog::items(), "commands": COMMANDS }))),
            "lesson" => run_built_in(&String::from_utf8_lossy(body)).map(to_json),
            "script" if body.len() > SCRIPT_BYTES => Err(too_large()),
            "script" => Ok(match run_text(UNTITLED, &String::from_utf8_lossy(body)) {
                Ok(run) => to_json(run),
                Err(mistake) => to_json(json!({ "mistake": mistake })),
            }),
            "move" => self.make_move(body),
            _ => return None,
        })
    }

    fn make_move(&mut self, body: &[u8]) -> Result<String, String> {
        let Move { steps, line } =
            serde_json::from_slice(body).map_err(|error| format!("invalid request: {error}"))?;
        self.replayer.continue_after(&steps, &line).map(to_json)
    }
}

fn to_json(answer: impl Serialize) -> String {
    serde_json::to_string(&answer).expect("an answer has only plain data")
}
