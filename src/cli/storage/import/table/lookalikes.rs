//! Texts that can be split like a table without a header, but would give wrong records.

use super::rows::{Dialect, Row};
use crate::storage::import::ambiguity::Ambiguity;

pub fn refuse(sample: &[u8], dialect: Dialect, rows: &[Row]) -> Result<(), Ambiguity> {
    if dialect.delimiter == b'\t' && is_changed_scan(&String::from_utf8_lossy(sample)) {
        return Err(Ambiguity {
            problem: "it may come from `kvctl scan`, whose escapes and quotes mean something else \
                      in a table"
                .to_owned(),
            remedy: "copy keys with `kvctl export`, or read it as a table with --delimiter tab",
        });
    }
    if rows.iter().all(|row| is_assignment(&row.label(0))) {
        return Err(Ambiguity {
            problem: "its lines look like NAME=VALUE".to_owned(),
            remedy: "choose with --delimiter = or --delimiter ,",
        });
    }
    Ok(())
}

/// True if `kvctl scan` could have printed `text`, and a table would give other records.
fn is_changed_scan(text: &str) -> bool {
    let without_backslashes = text.replace(r"\\", "");
    let mut escapes = without_backslashes.split('\\').skip(1);
    let could_be_scan = !text.contains('\r')
        && text.lines().all(|line| line.matches('\t').count() == 1)
        && escapes.all(|escape| escape.starts_with(['n', 't', 'r', 'x']));
    // Programs that write tables quote both cells, or only one that has a quote in it.
    let has_own_quotes =
        |line: &str| line.starts_with('"') != line.contains("\t\"") && !line.contains("\"\"");
    could_be_scan && (text.contains('\\') || text.lines().any(has_own_quotes))
}

fn is_assignment(cell: &str) -> bool {
    let is_variable = |name: &str| name.chars().all(|c| matches!(c, 'A'..='Z' | '0'..='9' | '_'));
    cell.split_once('=').is_some_and(|(name, _)| is_variable(name))
}
