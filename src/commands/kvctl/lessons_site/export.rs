//! The page as one HTML file, which needs no server and no network.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::GzEncoder;
use kvraft_learn::CHAPTERS;
use kvraft_learn::stepper::Run;
use serde::Serialize;
use serde_json::json;

use crate::lessons_site::page;

const MAX_BYTES: usize = 1_000_000;

/// Lets the file use its own content, and load nothing.
const POLICY: &str = "default-src 'none'; script-src data: 'unsafe-inline' 'wasm-unsafe-eval'; \
                      worker-src blob:; style-src 'unsafe-inline'; img-src data:";

/// Data that a file embeds because it has no server.
#[derive(Serialize)]
struct Content<'a> {
    chapters: BTreeMap<&'a str, String>,
    run: Option<&'a Run>,
    /// Code of the worker that hosts the core.
    worker: Option<String>,
}

/// Returns the page with the run and the chapters that the run names.
pub fn export(run: &Run) -> Result<String, String> {
    let frames = run.frames.iter().chain(run.comparison.iter().flat_map(|it| &it.frames));
    let names: BTreeSet<_> =
        frames.flat_map(|it| &it.sentences).flat_map(|it| it.chapter).collect();
    let file = file(&Content { chapters: chapters(names), run: Some(run), worker: None }, "");
    match file.len() < MAX_BYTES {
        true => Ok(file),
        false => Err("the export would exceed 1 MB; shorten the run, or use `quietly`".to_owned()),
    }
}

/// Returns the page with all chapters and with `core`, the WebAssembly build of `kvraft-learn`.
pub fn playable_file(core: &[u8]) -> String {
    let worker = Some(text("core_worker.js"));
    let content =
        Content { chapters: chapters(CHAPTERS.iter().map(|(name, _)| *name)), run: None, worker };
    file(&content, &packed_element("core", core))
}

fn file(content: &Content, more_elements: &str) -> String {
    let address = |name| {
        // A `data:` address has no directory, so imports go by name through the import map.
        let code = text(name).replace("from \"./", "from \"");
        (name, format!("data:text/javascript;base64,{}", STANDARD.encode(code)))
    };
    let imports: BTreeMap<_, _> = page::modules().map(address).collect();
    let content = serde_json::to_vec(content).expect("the content is plain data");
    let head = format!(
        "<meta http-equiv=\"Content-Security-Policy\" content=\"{POLICY}\">\n\
         <style>{}{}</style>\n\
         {}{more_elements}\
         <script type=\"importmap\">{}</script>\n\
         <script type=\"module\">import \"learn.js\";</script>\n",
        text("console.css"),
        text("learn.css"),
        packed_element("content", &content),
        json!({ "imports": imports }),
    );
    let position = |part| page::INDEX.find(part).expect("the page has this part");
    let mut file = page::INDEX.to_owned();
    file.replace_range(position("<link rel=\"stylesheet\"")..position("</head>"), &head);
    file
}

fn text(name: &str) -> String {
    page::file(name).expect("the program embeds this file").1.into_owned()
}

fn chapters<'a>(names: impl IntoIterator<Item = &'a str>) -> BTreeMap<&'a str, String> {
    names.into_iter().map(|name| (name, text(&format!("chapters/{name}")))).collect()
}

/// Returns an element with compressed bytes in Base64, in which no text of a script can end it.
fn packed_element(id: &str, bytes: &[u8]) -> String {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    let packed = encoder.write_all(bytes).and(encoder.finish()).expect("memory has room");
    format!("<script type=\"application/gzip\" id=\"{id}\">{}</script>\n", STANDARD.encode(packed))
}
