//! Commands that scripts have besides the system's. `make test` cannot rely on jq or curl.

use std::io::read_to_string;
use std::process::ExitCode;
use std::sync::LazyLock;

use serde_json::Value;

use crate::support::http::{HttpClient, HttpError};
use crate::support::suggestions::commands_in;

/// Shell functions. `$RUNNER` is this program.
pub const FUNCTIONS: &str = r#"
fields() { "$RUNNER" --helper fields "$@"; }
http() { "$RUNNER" --helper http "$@"; }
follow() { advice=$("$RUNNER" --helper suggested <"$OUTPUT") && bash -eo pipefail -c "$advice"; }
leader() {
    until kvctl cluster status -o json | fields leader | grep '^[0-9]'; do sleep 0.1; done
}
follower() {
    kvctl cluster status -o json | fields 'nodes.*.node' | xargs -n 1 | sed "/^$(leader)$/d" |
        sed -n "${1:-1}p"
}
"#;

/// Runs a helper if the arguments of this program ask for one.
pub fn run_if_called() -> Option<ExitCode> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    let result = match arguments.strip_prefix(&["--helper"])? {
        ["fields", paths @ ..] => print_fields(paths),
        ["http", url] => print_response("GET", url, ""),
        ["http", url, body] => print_response("POST", url, body),
        ["suggested"] => print_suggestions(),
        _ => Err("wrong arguments".into()),
    };
    let result = result.inspect_err(|error| eprintln!("{error}"));
    Some(if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Prints one line for each JSON value of the standard input.
fn print_fields(paths: &[&str]) -> Result<(), HttpError> {
    let text = read_to_string(std::io::stdin())?;
    for document in serde_json::Deserializer::from_str(&text).into_iter::<Value>() {
        let document = document?;
        if document.get("schema_version").is_some_and(|version| version != 1) {
            return Err("the schema's version has changed".into());
        }
        let values = paths.iter().flat_map(|path| select(&document, path));
        let words = values.map(|it| it.as_str().map_or_else(|| it.to_string(), str::to_owned));
        println!("{}", Vec::from_iter(words).join(" "));
    }
    Ok(())
}

/// Returns the values at a path such as `nodes.0.pid` or `nodes.*.state`.
/// An absent one is the word `missing`, so that a misspelt name does not pass for `null`.
fn select<'a>(document: &'a Value, path: &str) -> Vec<&'a Value> {
    static MISSING: LazyLock<Value> = LazyLock::new(|| "missing".into());
    let children = |value: &'a Value, name: &str| match (value, name.parse::<usize>()) {
        (Value::Array(items), _) if name == "*" => items.iter().collect(),
        (Value::Array(items), Ok(index)) => vec![items.get(index).unwrap_or(&MISSING)],
        _ => vec![value.get(name).unwrap_or(&MISSING)],
    };
    path.split('.').fold(vec![document], |values, name| {
        values.into_iter().flat_map(|value| children(value, name)).collect()
    })
}

fn print_response(method: &str, url: &str, body: &str) -> Result<(), HttpError> {
    let url = url.trim_start_matches("http://");
    let (address, path) = url.split_at(url.find('/').ok_or("the URL has no path")?);
    let response = HttpClient::at(address).send(method, path, body)?;
    println!("{}", response.body);
    if response.status == 200 { Ok(()) } else { Err(format!("status {}", response.status).into()) }
}

fn print_suggestions() -> Result<(), HttpError> {
    let output = read_to_string(std::io::stdin())?;
    let commands = commands_in(&output);
    println!("{}", commands.join("\n"));
    if commands.is_empty() { Err("the output suggests no command".into()) } else { Ok(()) }
}
