use kvraft_checker::{BadLine, HistoryVerdict, check};

/// Client 2 reads "old" after the store has acknowledged "new".
const HISTORY: &str = r#"
{"process":1,"type":"invoke","f":"write","key":"k","value":"old"}
{"process":1,"type":"ok","f":"write","key":"k"}
{"process":1,"type":"invoke","f":"write","key":"k","value":"new"}
{"process":1,"type":"ok","f":"write","key":"k"}
{"process":2,"type":"invoke","f":"read","key":"k"}
{"process":2,"type":"ok","f":"read","key":"k","value":"old"}
"#;

fn main() -> Result<(), BadLine> {
    let verdict = check(HISTORY)?;
    println!("{verdict}");
    assert!(matches!(verdict, HistoryVerdict::Violated(_)));
    Ok(())
}
