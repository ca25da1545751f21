//! Cap'n Proto schemas. Current programs talk to released ones and read their files, so no released
//! field may be removed or change its number or type.

use std::collections::BTreeMap;

use crate::released::{LATEST_RELEASE, fixture};

/// Fields and methods, by their enclosing type and their number.
type Fields = BTreeMap<(String, String), String>;

#[test]
fn no_released_field_changes_its_number_or_type() {
    let mut count = 0;
    for name in ["client", "control", "kv", "log", "peer"] {
        let path = format!("{}/schema/{name}.capnp", env!("CARGO_MANIFEST_DIR"));
        let present = fields(&std::fs::read_to_string(path).unwrap());
        let recorded = fields(&fixture(LATEST_RELEASE, &format!("schema/{name}.capnp")));
        for ((scope, number), released) in recorded {
            let location = format!("{name}.capnp, {scope} {number}");
            let now = present.get(&(scope, number)).unwrap_or_else(|| panic!("{location} is gone"));
            // A method may gain parameters and results.
            let is_kept = match released.contains('(') {
                true => parameters(&released).all(|it| parameters(now).any(|now| now == it)),
                false => *now == released,
            };
            assert!(is_kept, "{location} was `{released}`, and is `{now}`");
            count += 1;
        }
    }
    assert!(count > 300, "{count} fields were compared");
}

fn parameters(method: &str) -> impl Iterator<Item = &str> {
    method.split(['(', ')', ',']).map(str::trim).filter(|it| !it.is_empty())
}

/// Returns the type of each numbered field, and the name of each enum value.
fn fields(schema: &str) -> Fields {
    let text: String = schema
        .lines()
        .map(|line| line.split('#').next().unwrap_or_default())
        .flat_map(|line| [line, " "])
        .collect();
    let mut fields = Fields::new();
    let mut scopes: Vec<(String, bool)> = Vec::new();
    let mut rest = &text[..];
    while let Some(end) = rest.find(['{', '}', ';']) {
        let (statement, ending) = (rest[..end].trim(), &rest[end..=end]);
        rest = &rest[end + 1..];
        // Groups and unions share the numbers of the struct around them.
        let scope = |scopes: &[(String, bool)]| {
            let names = scopes.iter().filter(|(_, is_type)| *is_type).map(|(name, _)| &name[..]);
            names.collect::<Vec<_>>().join(".")
        };
        if let Some((name, field)) = statement.split_once('@')
            && !scopes.is_empty()
        {
            let (number, kind) = field.split_once([' ', ':']).unwrap_or((field, ""));
            let kind = kind.trim_start_matches([':', ' ']).split_whitespace().collect::<Vec<_>>();
            let kind = if kind.is_empty() { name.trim().to_owned() } else { kind.join(" ") };
            fields.insert((scope(&scopes), number.trim().to_owned()), kind);
        }
        match ending {
            "{" => {
                let mut words = statement.split_whitespace();
                let is_type = matches!(words.next(), Some("struct" | "enum" | "interface"));
                scopes.push((words.next().unwrap_or_default().to_owned(), is_type));
            }
            "}" => drop(scopes.pop()),
            _ => {}
        }
    }
    fields
}
