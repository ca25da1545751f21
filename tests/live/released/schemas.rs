//! Cap'n Proto schemas. Current programs talk to released ones and read their files, so no released
//! field may change its number or type. A field may go only if its type is one of [`RETIRED`], and
//! no other field may take its place.

use std::collections::BTreeMap;

use crate::released::{LATEST_RELEASE, fixture};

/// Fields and methods, by their enclosing type and their number.
type Fields = BTreeMap<(String, String), String>;

/// Types of `control.capnp` that released programs write beside the same value as JSON. They read
/// the JSON if such a field is absent.
const RETIRED: &str = "OptionalUInt64 Flap LinkSelector FaultTable Injection FaultSpec \
    NodeSelector LinkPolicy NodeFault DiskFaultPolicy Fault LinkMatrix FaultTableEntry Healed \
    ClusterProgress VerdictReport AlertWindows MonitoringRequest MonitoringStatus SidecarStatus \
    FiringAlert Throughput";

#[test]
fn no_released_field_changes_its_number_or_type() {
    let mut count = 0;
    for name in ["client", "control", "kv", "log", "peer"] {
        let path = format!("{}/schema/{name}.capnp", env!("CARGO_MANIFEST_DIR"));
        let present = fields(&std::fs::read_to_string(path).unwrap());
        let recorded = fields(&fixture(LATEST_RELEASE, &format!("schema/{name}.capnp")));
        for ((scope, number), released) in recorded {
            if name == "control" && is_retired(scope.split('.').next().unwrap()) {
                continue;
            }
            let location = format!("{name}.capnp, {scope} {number}");
            let now = present.get(&(scope, number)).unwrap_or_else(|| panic!("{location} is gone"));
            assert!(is_kept(&released, now), "{location} was `{released}`, and is `{now}`");
            count += 1;
        }
    }
    assert!(count > 300, "{count} fields were compared");
}

#[test]
fn only_a_placeholder_may_take_the_place_of_a_retired_field() {
    let released = "(a :Text, b :List(Fault)) -> (c :Text)";
    assert!(is_kept(released, "(a :Text) -> (c :Text, d :Bool)"));
    assert!(is_kept(released, "(a :Text, retired :AnyPointer, d :Text) -> (c :Text)"));
    assert!(!is_kept(released, "(a :Text, d :Text) -> (c :Text)"));
    assert!(!is_kept(released, "(a :Text) -> ()"));
    assert!(is_kept("Fault", "AnyPointer") && !is_kept("Text", "AnyPointer"));
}

/// True for a retired type, a list of one, and a parameter with such a type.
fn is_retired(field: &str) -> bool {
    let kind = field.trim_end_matches(')').rsplit([':', '(']).next().unwrap();
    RETIRED.split_whitespace().any(|retired| retired == kind)
}

fn is_kept(released: &str, now: &str) -> bool {
    match (released.split_once("->"), now.split_once("->")) {
        (Some(released), Some(now)) => are_kept(released.0, now.0) && are_kept(released.1, now.1),
        _ => released == now || (is_retired(released) && now.ends_with("AnyPointer")),
    }
}

/// Compares the parameters or the results of a method by position. A method may gain some.
fn are_kept(released: &str, now: &str) -> bool {
    let mut now = parameters(now);
    parameters(released).all(|old| now.next().map_or(is_retired(old), |now| is_kept(old, now)))
}

fn parameters(list: &str) -> impl Iterator<Item = &str> {
    let list = list.trim().strip_prefix('(').and_then(|list| list.strip_suffix(')'));
    list.expect("a list in parentheses").split(',').map(str::trim).filter(|it| !it.is_empty())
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
