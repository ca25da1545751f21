//! Commands of `kvctl` that a script accepts too, such as `kvctl chaos kill leader --for 1s`.

mod nodes;

use kvraft_text::units::parse_duration;

use crate::stepper::command::{Words, is_command, usage};
pub use nodes::Situation;

/// Faults of kvctl that a lesson lacks, each with the nearest command.
const NEAREST: &[(&str, &str)] = &[
    ("bridge", "cut"),
    ("delay", "hold"),
    ("dup", "duplicate"),
    ("liar", "lie"),
    ("loss", "drop"),
    ("pause", "isolate"),
    ("rate", "hold"),
    ("reorder", "reverse"),
    ("resume", "heal"),
    ("rings", "cut"),
    ("stall", "hold"),
];

/// Returns the commands of a script that these words stand for.
pub fn expand(words: &[String], now: &Situation) -> Result<Vec<Words>, String> {
    let all = Vec::from_iter(words.iter().map(String::as_str));
    let after_program = all.strip_prefix(&["kvctl"]).unwrap_or(&all);
    let (group, rest) = match after_program {
        [group @ ("chaos" | "node" | "leader"), rest @ ..] if !rest.is_empty() => (*group, rest),
        rest => ("", rest),
    };
    let is_of_kvctl = rest.len() < all.len();
    let Some((&name, arguments)) = rest.split_first() else {
        return Err("a command is missing".to_owned());
    };
    if let Some((_, nearest)) = NEAREST.iter().find(|(fault, _)| *fault == name) {
        return Err(format!("a lesson has no `{name}`; the nearest command is `{nearest}`"));
    }
    match (name, arguments) {
        // The supervisor restarts the node that `kvctl node kill` has killed.
        ("kill", [_, ..]) if group == "node" => for_each_node("restart", arguments, now),
        ("start" | "restart", [_, ..]) => for_each_node("restart", arguments, now),
        ("crash" | "kill" | "stop" | "terminate", [_, ..]) => crash(arguments, now),
        // In scripts, `isolate 2,3` has always kept the link between the two.
        ("isolate", _) if !is_of_kvctl && arguments.iter().any(|it| it.contains([',', '|'])) => {
            network_fault("partition", arguments, now)
        }
        ("partition" | "isolate" | "cut" | "one-way", [_, ..]) => {
            network_fault(name, arguments, now)
        }
        ("heal", []) if is_of_kvctl => {
            let restarts = now.down.iter().map(|id| command(["restart", &id.to_string()]));
            Ok([command(["heal"])].into_iter().chain(restarts).collect())
        }
        ("deliver" | "drop" | "duplicate" | "hold", ["all"]) => resolve(&[name], now),
        ("put", [key, value]) => resolve(&["propose", "leader", &format!("{key}={value}")], now),
        ("write", [_, _, ..]) => resolve(&[&["propose"], arguments].concat(), now),
        ("elect", [_]) => resolve(&[&["campaign"], arguments].concat(), now),
        ("get", [] | [_]) => resolve(&["read", "leader"], now),
        ("transfer", _) if group == "leader" => {
            resolve(&[&[name, "leader"], arguments].concat(), now)
        }
        ("member", ["promote" | "remove", _]) => {
            resolve(&[&[name, "leader"], arguments].concat(), now)
        }
        _ if is_of_kvctl => Err(format!(
            "a lesson cannot run `{:.60}`; from kvctl it takes partition, isolate, cut, one-way, \
             kill, stop, start, restart, heal, put and get",
            all.join(" ")
        )),
        _ if is_command(name) => resolve(rest, now),
        _ => Err(usage(name)),
    }
}

fn command<const N: usize>(words: [&str; N]) -> Words {
    words.map(str::to_owned).into()
}

/// Returns one command of a script, with numbers in place of its roles and units.
fn resolve(words: &[&str], now: &Situation) -> Result<Vec<Words>, String> {
    let mut words: Words = words.iter().map(|word| (*word).to_owned()).collect();
    let Some((name, arguments)) = words.split_first_mut() else { return Ok(Vec::new()) };
    // A write is text, even if it looks like a role.
    let nodes = match name.as_str() {
        "propose" | "retry" => 1,
        "lie" => 2,
        _ => arguments.len(),
    };
    for word in arguments.iter_mut().take(nodes) {
        *word = now.resolve(word)?;
    }
    if let ("elapse" | "run", [time]) = (name.as_str(), arguments)
        && time.ends_with(|last: char| last.is_ascii_alphabetic())
    {
        *time = millis(time)?;
    }
    Ok(vec![words])
}

fn millis(time: &str) -> Result<String, String> {
    Ok(parse_duration(time)?.as_millis().to_string())
}

fn for_each_node(name: &str, lists: &[&str], now: &Situation) -> Result<Vec<Words>, String> {
    Ok(now.select(&lists.join(","))?.iter().map(|node| command([name, node])).collect())
}

/// Arguments of a fault.
struct Fault<'a> {
    targets: Vec<&'a str>,
    /// Command that lets the time of `--for` pass.
    wait: Option<Words>,
}

impl<'a> Fault<'a> {
    fn parse(arguments: &[&'a str]) -> Result<Fault<'a>, String> {
        let mut fault = Fault { targets: Vec::new(), wait: None };
        let mut words = arguments.iter().flat_map(|word| word.splitn(2, '='));
        while let Some(word) = words.next() {
            match word {
                "--for" => {
                    let time = words.next().ok_or("`--for` needs a time, such as 500ms")?;
                    fault.wait = Some(command(["run", &millis(time)?]));
                }
                _ if word.starts_with("--") => {
                    return Err(format!(
                        "a lesson has no `{word:.40}`; its faults take only `--for`"
                    ));
                }
                _ => fault.targets.push(word),
            }
        }
        Ok(fault)
    }
}

fn crash(arguments: &[&str], now: &Situation) -> Result<Vec<Words>, String> {
    let Fault { targets, wait } = Fault::parse(arguments)?;
    let mut commands = for_each_node("crash", &targets, now)?;
    if let Some(wait) = wait {
        commands.push(wait);
        commands.extend(for_each_node("restart", &targets, now)?);
    }
    Ok(commands)
}

fn network_fault(name: &str, arguments: &[&str], now: &Situation) -> Result<Vec<Words>, String> {
    let Fault { targets, wait } = Fault::parse(arguments)?;
    let mut commands = match (name, &targets[..]) {
        ("partition", _) => vec![command(["partition", &sides(&targets, now)?])],
        ("isolate", _) => vec![command(["partition", &now.select(&targets.join(","))?.join("|")])],
        ("cut", [links]) => cut_links(links, now)?,
        (_, [from, to]) => cut_one_way(from, to, now)?,
        _ => return Err(CUT_FORMS.to_owned()),
    };
    if let Some(wait) = wait {
        if now.has_network_fault {
            return Err(
                "`--for` would end the other partitions and cuts too; `heal` first".to_owned()
            );
        }
        commands.extend([wait, command(["heal"])]);
    }
    Ok(commands)
}

/// Returns the sides of a partition as `1,2|3`. A slash or a space separates sides too.
fn sides(words: &[&str], now: &Situation) -> Result<String, String> {
    let mut text = String::new();
    for word in words.iter().flat_map(|word| word.split_whitespace()) {
        let has_separator = text.ends_with([',', '|', '/']) || word.starts_with([',', '|', '/']);
        if !text.is_empty() && !has_separator {
            text.push('|');
        }
        text.push_str(word);
    }
    let sides = text.split(['|', '/']).map(|side| now.resolve(side));
    Ok(sides.collect::<Result<Vec<_>, _>>()?.join("|"))
}

const CUT_FORMS: &str = "expected `cut FROM TO` for one direction, or `cut 1-2` for both";

/// Expands a list of links, in which `1-2` has both directions and `1:2` one.
fn cut_links(links: &str, now: &Situation) -> Result<Vec<Words>, String> {
    let mut commands = Vec::new();
    for link in links.split(',') {
        let (from, to) = link.split_once(['-', ':']).ok_or(CUT_FORMS)?;
        commands.extend(cut_one_way(from, to, now)?);
        if link.contains('-') {
            commands.extend(cut_one_way(to, from, now)?);
        }
    }
    Ok(commands)
}

fn cut_one_way(senders: &str, receivers: &str, now: &Situation) -> Result<Vec<Words>, String> {
    let receivers = now.select(receivers)?;
    let mut commands = Vec::new();
    for from in now.select(senders)? {
        let others = receivers.iter().filter(|to| **to != from);
        commands.extend(others.map(|to| command(["cut", &from, to])));
    }
    if commands.is_empty() {
        // A link of a node to itself carries no message, but scripts may cut it.
        commands.push(command(["cut", &receivers[0], &receivers[0]]));
    }
    Ok(commands)
}
