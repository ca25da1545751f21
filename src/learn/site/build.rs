//! Lists the modules that `page.rs` embeds, so that a new file needs no entry in the source.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=page");
    let mut modules = Vec::new();
    for file in fs::read_dir("page")? {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        if name.ends_with(".js") {
            modules.push((name, fs::read_to_string(file.path())?));
        }
    }
    modules.sort();
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("modules.rs"), format!("{modules:?}"))?)
}
