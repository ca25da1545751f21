//! The editor of the lessons, and their chapters.

use crate::console::browser::Browser;
use crate::console::learn::{Lessons, make_move, seek, wait_for};

fn script(page: &mut Browser) -> String {
    page.evaluate("document.getElementById('script').value").as_str().unwrap().to_owned()
}

#[test]
#[ignore = "needs Chromium"]
fn a_draft_stays_until_its_author_replaces_it() {
    let lessons = Lessons::start(&["election"]);
    let page = &mut lessons.open();
    page.click("#edit");
    page.type_into("#script", "# Mine\rcluster 3\r# Try it: this");
    let draft = script(page);
    page.reload();
    wait_for(page, "position", "step 0 of");
    page.click("#edit");
    assert_eq!(script(page), draft);
    assert!(page.shows("#how-to-share"));

    page.click("#run");
    wait_for(page, "position", "step 0 of 0");
    make_move(page, "crash 2");
    page.click("#edit");
    assert_eq!(script(page), draft);
    page.click("#discard");
    assert!(script(page).ends_with("cluster 3\ncrash 2\n\n# Try it: this\n"), "{}", script(page));
}

#[test]
#[ignore = "needs Chromium"]
fn an_error_names_its_word_and_marks_its_line() {
    let lessons = Lessons::start(&[]);
    let page = &mut lessons.open();
    page.click("#edit");
    let comment = format!("# {}", "A long line wraps. ".repeat(6));
    for (lines, word) in [
        ("\rclustr 3", "`clustr`"),
        ("cluster 3\rThe leader crashes.", "`The`"),
        ("cluster 3\r---\rcrash 1", "`---`"),
        ("cluster 3\rpropose 1 x = 1", "`=`"),
    ] {
        page.type_into("#script", &format!("{comment}\r{lines}"));
        page.click("#run");
        wait_for(page, "script-error", word);
        assert!(page.text("#script-error").starts_with("line 3: "));
        assert_eq!(page.text("#script-lines .wrong"), lines.split('\r').nth(1).unwrap());
    }
    // The numbers fit the text only if both wrap alike.
    let height = "document.getElementById('script-box').style.height = '1px'; \
                  [...document.querySelectorAll('#script, #script-lines')].map((part) => \
                  part.scrollHeight)";
    let heights = page.evaluate(height);
    assert_eq!(heights[0], heights[1]);
}

#[test]
#[ignore = "needs Chromium"]
fn a_skipped_retry_leads_to_the_sessions_and_a_diagram_is_whole() {
    let lessons = Lessons::start(&["retries"]);
    let page = &mut lessons.open();
    let open = |page: &mut Browser, name: &str| {
        let chapters = "[...document.querySelectorAll('#why .chapter')]";
        let link = format!("{chapters}.find((link) => link.textContent === '{name}')");
        let has_link = |step: &u64| {
            seek(page, *step);
            page.evaluate(&format!("Boolean({link})")) == true
        };
        (0..20).find(has_link).expect(name);
        page.evaluate(&format!("{link}.click()"));
    };
    open(page, "sessions");
    wait_for(page, "chapter", "Client sessions, with which a retried write");
    page.click("#chapter .close button");
    open(page, "election");
    wait_for(page, "chapter", "Leader election");
    let is_cut = "(diagram) => diagram.scrollWidth > diagram.clientWidth";
    let cut = format!("[...document.querySelectorAll('#chapter pre')].filter({is_cut}).length");
    assert_eq!(page.evaluate(&cut), 0);
}
