//! A run as one HTML file, which needs no server and no network.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::GzEncoder;
use kvraft_stepper::Run;
use serde_json::json;

use crate::page;

const MAX_BYTES: usize = 1_000_000;

/// Lets the file use its own content, and load nothing.
const POLICY: &str = "default-src 'none'; script-src data: 'unsafe-inline'; \
                      style-src 'unsafe-inline'; img-src data:";

/// Returns the page with its styles, its scripts, the run, and the chapters that the run names.
pub fn export(run: &Run) -> Result<String, String> {
    let address = |name| {
        // A `data:` address has no directory, so imports go by name through the import map.
        let code = text(name).replace("from \"./", "from \"");
        (name, format!("data:text/javascript;base64,{}", STANDARD.encode(code)))
    };
    let imports: BTreeMap<_, _> = page::modules().map(address).collect();
    let head = format!(
        "<meta http-equiv=\"Content-Security-Policy\" content=\"{POLICY}\">\n\
         <style>{}{}</style>\n\
         <script type=\"application/gzip\" id=\"exported\">{}</script>\n\
         <script type=\"importmap\">{}</script>\n\
         <script type=\"module\">import \"learn.js\";</script>\n",
        text("console.css"),
        text("learn.css"),
        data(run),
        json!({ "imports": imports }),
    );
    let position = |part| page::INDEX.find(part).expect("the page has this part");
    let mut file = page::INDEX.to_owned();
    file.replace_range(position("<link rel=\"stylesheet\"")..position("</head>"), &head);
    match file.len() < MAX_BYTES {
        true => Ok(file),
        false => Err("the export would exceed 1 MB; shorten the run, or use `quietly`".to_owned()),
    }
}

fn text(name: &str) -> String {
    page::file(name).expect("the program embeds this file").1.into_owned()
}

/// Returns compressed JSON in Base64, in which no text of a script can end the element.
fn data(run: &Run) -> String {
    let frames = run.frames.iter().chain(run.comparison.iter().flat_map(|it| &it.frames));
    let names: BTreeSet<_> =
        frames.flat_map(|it| &it.sentences).flat_map(|it| it.chapter).collect();
    let chapters: BTreeMap<_, _> =
        names.into_iter().map(|name| (name, text(&format!("chapters/{name}")))).collect();
    let json = serde_json::to_vec(&(run, chapters)).expect("a run has only plain data");
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    STANDARD.encode(encoder.write_all(&json).and(encoder.finish()).expect("memory has room"))
}
