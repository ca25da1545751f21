//! Line breaks for a terminal: between words, and never within a command that a user may copy.

use textwrap::core::display_width;

/// Stands for a space at which no line may break. It is a character for private use.
const FIXED_SPACE: &str = "\u{e000}";

/// Beginnings of the commands that kvctl suggests. Sentences also begin with the word "etcd".
const PROGRAMS: &[&str] = &[
    "$ ",
    "chattr ",
    "chmod ",
    "chown ",
    "docker ",
    "etcd -",
    "etcdctl ",
    "etcdutl ",
    "eval ",
    "journalctl ",
    "kill ",
    "kubectl ",
    "kvctl ",
    "kvnode ",
    "mv ",
    "rm ",
    "ssh ",
    "sudo ",
    "systemctl ",
    "ulimit ",
    "unset ",
];

/// Indent from which Markdown shows a block as code.
const CODE_INDENT: usize = 4;

/// Keeps `text` on one line, until [`restore_spaces`].
pub fn unbreakable(text: &str) -> String {
    text.replace(' ', FIXED_SPACE)
}

pub fn restore_spaces(text: &str) -> String {
    text.replace(FIXED_SPACE, " ")
}

/// Breaks each line of `text`. Continued lines get `indent`, or more than their own first line. A
/// long word, such as a path, stays whole.
pub fn lines(text: &str, width: usize, indent: usize) -> String {
    let filled = text.split('\n').map(|line| {
        fill(line, width, if indent_of(line) == 0 { indent } else { indent_of(line) + 2 })
    });
    Vec::from_iter(filled).join("\n")
}

fn fill(line: &str, width: usize, indent: usize) -> String {
    if display_width(line) <= width || is_command(line) {
        return line.to_owned();
    }
    let indent = " ".repeat(indent);
    let (own_indent, text) = line.split_at(indent_of(line));
    let options = textwrap::Options::new(width)
        .initial_indent(own_indent)
        .subsequent_indent(&indent)
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    restore_spaces(&textwrap::fill(&protect_commands(text), options))
}

fn indent_of(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

/// A command on a line of its own is indented, or follows a prompt.
fn is_command(line: &str) -> bool {
    line.starts_with([' ', '$']) && begins_with_program(line)
}

fn begins_with_program(text: &str) -> bool {
    PROGRAMS.iter().any(|program| text.trim_start().starts_with(program))
}

/// A command within a line is in backticks, or follows a colon and ends the line.
fn protect_commands(line: &str) -> String {
    let is_start = |at: &usize| {
        begins_with_program(&line[*at..])
            && anstream::adapter::strip_str(&line[..*at]).to_string().trim_end().ends_with(':')
            && !line[*at..].contains(". ")
    };
    let start = line.match_indices(' ').map(|(at, _)| at + 1).find(is_start);
    let (prose, command) = line.split_at(start.unwrap_or(line.len()));
    let parts = prose.split('`').enumerate();
    let parts = parts.map(|(at, it)| if at % 2 == 1 { unbreakable(it) } else { it.to_owned() });
    Vec::from_iter(parts).join("`") + &unbreakable(command)
}

/// Fills the paragraphs and lists of a page anew. Code stays, and a wide table becomes a list.
pub fn markdown(page: &str, width: usize) -> String {
    let mut is_fenced = false;
    let blocks = page.split("\n\n").map(|block| {
        let fences = block.matches("```").count();
        let is_code = is_fenced || fences > 0 || indent_of(block) >= CODE_INDENT;
        is_fenced ^= fences % 2 == 1;
        if is_code || block.lines().all(|line| display_width(line) <= width) {
            block.to_owned()
        } else if block.starts_with('|') {
            table_as_list(block, width)
        } else {
            paragraphs(block, width)
        }
    });
    Vec::from_iter(blocks).join("\n\n")
}

fn paragraphs(block: &str, width: usize) -> String {
    let marker = |line: &str| {
        let word = line.split_whitespace().next()?;
        let is_number = word.strip_suffix('.').is_some_and(|it| it.parse::<u8>().is_ok());
        (word == "-" || is_number).then_some(word.len() + 1)
    };
    let lines = Vec::from_iter(block.lines());
    let items = lines.chunk_by(|_, next| marker(next).is_none()).map(|item| {
        let rest = item[1..].iter().map(|line| line.trim_start());
        let text = Vec::from_iter([item[0]].into_iter().chain(rest)).join(" ");
        fill(&text, width, indent_of(&text) + marker(&text).unwrap_or(0))
    });
    Vec::from_iter(items).join("\n")
}

fn table_as_list(table: &str, width: usize) -> String {
    let mut rows = table.lines().map(|row| {
        let cells = row.strip_prefix('|').unwrap_or(row).split(" |");
        Vec::from_iter(cells.map(|cell| cell.trim().replace("\\|", "|")))
    });
    let titles = rows.next().unwrap_or_default();
    let mut list = Vec::new();
    for row in rows.skip(1) {
        let cells = titles.iter().zip(row).filter(|(_, cell)| !cell.is_empty());
        for (at, (title, cell)) in cells.enumerate() {
            let line = if at == 0 { format!("- {cell}") } else { format!("  {title}: {cell}") };
            list.push(fill(&line, width, CODE_INDENT));
        }
    }
    list.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_stays_whole() {
        let hint =
            "next: end all of the faults: kvctl --name b chaos heal\n  kvctl node start 1 2 3";
        assert_eq!(
            lines(hint, 20, 2),
            "next: end all of the\n  faults:\n  kvctl --name b chaos heal\n  kvctl node start 1 2 3"
        );
        assert_eq!(lines("first run `kvctl cluster up`", 20, 0), "first run\n`kvctl cluster up`");
    }

    #[test]
    fn a_sentence_about_etcd_is_no_command() {
        assert_eq!(lines("ports: etcd clients 1, 2", 20, 0), "ports: etcd clients\n1, 2");
        assert_eq!(lines("start: etcd --name new", 20, 0), "start:\netcd --name new");
    }

    #[test]
    fn lists_and_tables_fit_and_code_stays() {
        let page = "- one two three\n  four\n- five\n\n    some very long code\n\n\
                    | a | b |\n|---|---|\n| first | second |";
        assert_eq!(
            markdown(page, 12),
            "- one two\n  three four\n- five\n\n    some very long code\n\n- first\n  b: second"
        );
    }
}
