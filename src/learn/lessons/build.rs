//! Lists the scripts and the page's modules, so that a new file needs no entry in the source.

use std::error::Error;
use std::path::Path;
use std::{env, fs, io};

fn main() -> Result<(), Box<dyn Error>> {
    let out_dir = env::var("OUT_DIR")?;
    fs::write(Path::new(&out_dir).join("built_in.rs"), built_in()?)?;
    fs::write(Path::new(&out_dir).join("modules.rs"), modules()?)?;
    Ok(())
}

fn built_in() -> io::Result<String> {
    let mut items = String::new();
    for kind in ["lesson", "challenge", "script"] {
        for (name, text) in files(&format!("{kind}s"))? {
            // A number before the name gives the order of the course.
            let name = name.trim_start_matches(|c: char| c.is_ascii_digit() || c == '-');
            items += &format!("BuiltIn {{ kind: {kind:?}, name: {name:?}, text: {text:?} }},\n");
        }
    }
    Ok(format!("[{items}]"))
}

fn modules() -> io::Result<String> {
    let mut modules = files("page")?;
    modules.retain(|(name, _)| name.ends_with(".js"));
    Ok(format!("{modules:?}"))
}

/// Returns the name and the text of each file, sorted by name.
fn files(directory: &str) -> io::Result<Vec<(String, String)>> {
    println!("cargo:rerun-if-changed={directory}");
    let mut files = Vec::new();
    for file in fs::read_dir(directory)? {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        files.push((name, fs::read_to_string(file.path())?));
    }
    files.sort();
    Ok(files)
}
