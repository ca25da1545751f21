//! Scripts of lessons, which anybody can put into a link.

use kvraft_learn::course::{catalog, run_script};

/// Words after which a property may break: a rule is off, a node lies, or a state is given.
const EXCUSES: [&str; 5] = ["bug=", "lie", "forge", "logs=", "reads="];

/// Runs a script. If it is valid, its steps must repeat it, as they do when a student takes over.
pub fn run(bytes: &[u8]) {
    let Ok(run) = run_script("", &String::from_utf8_lossy(bytes)) else { return };
    let steps = Vec::from_iter(run.frames.iter().map(|frame| frame.command.as_str())).join("\n");
    let again = run_script("", &steps).expect("the steps are a script");
    assert_eq!(run.frames.len(), again.frames.len());
    for (frame, again) in run.frames.iter().zip(&again.frames) {
        assert_eq!((&frame.nodes, &frame.violations), (&again.nodes, &again.violations));
    }
    let plain = steps.replace(['\\', '\'', '"'], "");
    if !EXCUSES.iter().any(|word| plain.contains(word)) {
        assert!(run.frames.iter().all(|frame| frame.violations.is_empty()));
    }
}

/// Returns the built-in scripts, without their comments and expected output.
pub fn samples() -> Vec<Vec<u8>> {
    let commands = |item: catalog::Item| {
        let text = catalog::text(item.name).expect("it is listed");
        let blocks = text.split("\n\n").filter_map(|block| block.split("\n---").next());
        let lines = blocks.flat_map(str::lines).filter(|line| !line.starts_with('#'));
        Vec::from_iter(lines).join("\n").into_bytes()
    };
    catalog::items().into_iter().map(commands).collect()
}
