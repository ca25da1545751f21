//! Static files of the page, embedded in this program.

pub const HTML: &str = "text/html; charset=utf-8";
pub const SCRIPT: &str = "text/javascript; charset=utf-8";
pub const STYLE: &str = "text/css; charset=utf-8";

/// Maps names to the stylesheet and the script modules.
macro_rules! files {
    ($path:expr, $($kind:ident: $($name:literal)*;)*) => {
        match $path {
            $($(concat!("/", $name) => Some(($kind, include_str!(concat!("page/", $name)))),)*)*
            _ => None,
        }
    };
}

/// Returns the type and the contents of the file at `path`.
pub fn file(path: &str) -> Option<(&'static str, &'static str)> {
    if matches!(path, "" | "/") {
        return Some((HTML, include_str!("page/index.html")));
    }
    files! { path,
        STYLE: "console.css" "controls.css";
        SCRIPT: "console.js" "actions.js" "captions.js" "charts.js" "data.js" "dom.js"
                "failure.js" "links.js" "messages.js" "model.js" "net.js" "outcomes.js" "panels.js"
                "quorum.js" "ring.js" "ring_shapes.js" "split.js" "state_diff.js" "steps.js"
                "theme.js" "timeline.js" "traffic.js";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_module_that_another_one_imports_is_served() {
        let (_, main) = file("/console.js").unwrap();
        let mut waiting: Vec<&str> = vec![main];
        let mut seen = std::collections::BTreeSet::new();
        while let Some(text) = waiting.pop() {
            for line in text.lines().filter(|line| line.contains("from \"./")) {
                let (_, name) = line.split_once("\"./").unwrap();
                let path = format!("/{}", name.split('"').next().unwrap());
                let (_, text) = file(&path).unwrap_or_else(|| panic!("{path} is not served"));
                if seen.insert(path) {
                    waiting.push(text);
                }
            }
        }
        assert!(seen.len() > 5, "{seen:?}");
    }
}
