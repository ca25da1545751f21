//! Lists the scripts that `course/catalog.rs` embeds, so that a new file needs no entry there.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    let mut items = String::new();
    for kind in ["lesson", "challenge", "script"] {
        println!("cargo:rerun-if-changed=course/{kind}s");
        let mut files = fs::read_dir(format!("course/{kind}s"))?.collect::<Result<Vec<_>, _>>()?;
        files.sort_by_key(fs::DirEntry::file_name);
        for file in files {
            let name = file.file_name();
            let text = without_output(&fs::read_to_string(file.path())?);
            // A number before the name gives the order of the course.
            let name = name.to_string_lossy();
            let name = name.trim_start_matches(|c: char| c.is_ascii_digit() || c == '-');
            items += &format!("BuiltIn {{ kind: {kind:?}, name: {name:?}, text: {text:?} }},\n");
        }
    }
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("built_in.rs"), format!("[{items}]"))?)
}

/// Removes the expected output of a golden script, which runs from `---` to the next empty line.
fn without_output(script: &str) -> String {
    let blocks = script.split("\n\n").flat_map(|block| block.split("\n---\n").next());
    Vec::from_iter(blocks).join("\n\n")
}
