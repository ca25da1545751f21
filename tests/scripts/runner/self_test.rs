//! Shows that the runner can fail.

use libtest_mimic::Trial;

use crate::script::Script;
use crate::support::Kind;
use crate::{run, trial};

const RIGHT: [&str; 7] = [
    "$ printf 'a  1.5 s\\n\\nb\\nid f00\\n'\na [n] s\n…\nid …",
    "$ node=7\n$ echo node 7\nnode ${node}",
    "$ cat <<END >&2; false  # exit code 1\n> no\n> END\n! no",
    "$ echo >>lines; wc -l <lines  # eventually\n3",
    "$ sh -c 'echo up; exec sleep 600'  # Ctrl-C\nup\n$ grep -c up $OUTPUT\n1",
    "$ echo '{\"a\":[{\"b\":1},{\"b\":\"x\"}]}' | fields 'a.*.b' a.0 c\n1 x {\"b\":1} missing",
    "$ echo 'next: kvctl version'\n$ follow\nkvctl …\n…",
];

const WRONG: [&str; 12] = [
    "$ echo processes 5\nprocesses 0",
    "$ echo 21 keys\n…1 keys",
    "$ echo term 12\nterm 1…",
    "$ echo no keys\n[n] keys",
    "$ echo a; echo b\na",
    "$ echo a\na\nb",
    "$ echo a >&2\na",
    "$ echo a  # prints nothing",
    "$ echo a  # exit code 1\na",
    "$ false | cat",
    "$ echo\n${unset}",
    "$ echo no advice\n$ follow",
];

const INVALID: [&str; 5] = [
    "$ false  # exit code 1",
    "$ false  # exit code 1\n! …",
    "$ true  # eventualy",
    "# node: 3\n$ true",
    "# Only a comment.",
];

pub fn trials() -> Vec<Trial> {
    vec![
        trial("runner::only_a_right_script_passes", only_a_right_script_passes),
        trial("runner::an_update_keeps_patterns", an_update_keeps_patterns),
    ]
}

fn only_a_right_script_passes() -> Result<(), String> {
    for text in RIGHT {
        run::report(text.as_ref(), &run::on_cluster(&Script::parse(text)?, None))?;
    }
    for text in WRONG {
        assert!(!run::on_cluster(&Script::parse(text)?, None).is_empty(), "{text}");
    }
    for text in INVALID {
        assert!(Script::parse(text).is_err(), "{text}");
    }
    let mistake = Script::parse("$ kvctl get k --stael  # refused on standalone")?;
    assert!(!run::on_cluster(&mistake, Some(Kind::Standalone)).is_empty());
    Ok(())
}

fn an_update_keeps_patterns() -> Result<(), String> {
    let old = "$ echo took 3 s; echo new\ntook [n] s\nold\n\n# More.\n$ echo e >&2\n! ?\n";
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, old).unwrap();
    run::update(file.path(), run::on_cluster(&Script::parse(old)?, None))?;
    assert_eq!(std::fs::read_to_string(file).unwrap(), old.replace("old", "new").replace('?', "e"));
    Ok(())
}
