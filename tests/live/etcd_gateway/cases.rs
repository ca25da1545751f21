//! Requests for both servers. Their order matters, because each depends on earlier ones.
//!
//! Revisions are relative to the store's initial one: `@1` is the revision of the first put.

/// Part of two responses that must match, in addition to the status and content type.
#[derive(Clone, Copy, PartialEq)]
pub enum MustMatch {
    /// Every byte, except for the cluster's ids and term.
    All,
    /// Only the error code, because each parser words syntax errors differently.
    Code,
    /// An error whose text is that of the old gateway. For a current one, only the code counts.
    OldText,
    /// Input that only the old gateway treats as kvraft does.
    OnlyOld,
    /// Input that only a current gateway accepts.
    OnlyCurrent,
}

use MustMatch::{All, Code, OldText, OnlyCurrent, OnlyOld};

/// Method, path, body.
pub const CASES: &[(&str, &str, &str, MustMatch)] = &[
    // Keys: foo is Zm9v, bar is YmFy, fop is Zm9w.
    ("POST", "/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#, All),
    ("POST", "/v3/kv/put", r#"{"key":"Zm9v","value":"YmF6","prev_kv":true}"#, All),
    ("POST", "/v3/kv/put", r#"{"key":"Zm9v","value":"","prevKv":true}"#, All),
    ("POST", "/v3/kv/put", r#"{"key":"Zm9vL2E=","value":"/+8="}"#, All),
    ("POST", "/v3/kv/put", r#"{"key":"Zm9v","ignore_value":true,"value":"YmFy"}"#, All),
    ("POST", "/v3/kv/put", r#"{"key":"bm9uZQ==","ignore_value":true}"#, All),
    ("POST", "/v3/kv/put", r#"{"key":"Zm9v","lease":"77"}"#, All),
    ("POST", "/v3/kv/put", r#"{"value":"YmFy"}"#, All),
    ("POST", "/v3/kv/put", "", All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v"}"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"bm9uZQ=="}"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","range_end":"Zm9w"}"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","rangeEnd":"Zm9w","limit":"1"}"#, All),
    (
        "POST",
        "/v3/kv/range",
        r#"{"key":"Zm9v","range_end":"Zm9w","keys_only":true,"limit":5}"#,
        All,
    ),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","range_end":"Zm9w","count_only":true}"#, All),
    (
        "POST",
        "/v3/kv/range",
        r#"{"key":"Zm9v","range_end":"Zm9w","sort_order":"DESCEND","sort_target":"KEY"}"#,
        All,
    ),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","range_end":"Zm9w","sortOrder":2}"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","revision":"@1"}"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","revision":@1,"serializable":true}"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","revision":"99999999"}"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","limit":null,"nobody":{"knows":["this"]}}"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v"} and what follows"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"bm9uZQ==","key":"Zm9v"}"#, OnlyOld),
    ("POST", "/v3/kv/range", r#"{"key":"Zm\n9v"}"#, All),
    ("POST", "/v3/kv/range", "null", OldText),
    ("POST", "/v3/kv/range", "  \n", All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9"}"#, OnlyCurrent),
    ("POST", "/v3/kv/range", r#"{"key":"-_-_"}"#, OnlyCurrent),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v$mFy"}"#, OldText),
    ("POST", "/v3/kv/range", r#"{"key":5}"#, OldText),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","limit":1.5}"#, OldText),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","limit":"1.5"}"#, OldText),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","limit":9223372036854775808}"#, OldText),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","limit":{}}"#, OldText),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","sort_order":"NOPE"}"#, OnlyOld),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","sort_order":true}"#, OldText),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","serializable":"true"}"#, OldText),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","serializable":1}"#, OldText),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","limit":1.0,"revision":"0e1"}"#, OnlyCurrent),
    ("POST", "/v3/kv/range", "[]", OldText),
    ("POST", "/v3/kv/range", r#""x""#, OldText),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v",}"#, Code),
    ("POST", "/v3/kv/range", r#"{"key" "Zm9v"}"#, Code),
    ("POST", "/v3/kv/range", "nonsense", Code),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","limit":"x"}"#, Code),
    (
        "POST",
        "/v3/kv/txn",
        concat!(
            r#"{"compare":[{"key":"Zm9v","target":"VERSION","version":"3","result":"EQUAL"}],"#,
            r#""success":[{"requestPut":{"key":"Zm9v","value":"YmFy"}},"#,
            r#"{"request_range":{"key":"Zm9v"}},{"request_txn":{}}]}"#
        ),
        All,
    ),
    (
        "POST",
        "/v3/kv/txn",
        concat!(
            r#"{"compare":[{"key":"Zm9v","target":"VALUE","value":"bm9uZQ=="}],"#,
            r#""failure":[{"request_range":{"key":"bm9uZQ=="}}]}"#
        ),
        All,
    ),
    ("POST", "/v3/kv/txn", "{}", All),
    ("POST", "/v3/kv/txn", r#"{"success":null}"#, All),
    ("POST", "/v3/kv/txn", r#"{"success":{}}"#, OldText),
    ("POST", "/v3/kv/txn", r#"{"success":[7]}"#, OldText),
    ("POST", "/v3/kv/txn", r#"{"success":[{}]}"#, All),
    (
        "POST",
        "/v3/kv/txn",
        r#"{"success":[{"request_put":{"key":"Zm9v"}},{"request_put":{"key":"Zm9v"}}]}"#,
        All,
    ),
    ("POST", "/v3/kv/deleterange", r#"{"key":"Zm9vL2E=","prev_kv":true}"#, All),
    ("POST", "/v3/kv/deleterange", r#"{"key":"Zm9vL2E="}"#, All),
    ("POST", "/v3/kv/compaction", r#"{"revision":"@2"}"#, All),
    ("POST", "/v3/kv/compaction", r#"{"revision":"@2","physical":true}"#, All),
    ("POST", "/v3/kv/compaction", r#"{"revision":"99999999"}"#, All),
    ("POST", "/v3/kv/range", r#"{"key":"Zm9v","revision":"@1"}"#, All),
    ("POST", "/v3/election/observe", "nonsense", Code),
    ("POST", "/v3/lease/keepalive", r#"{"ID":77}"#, All),
    ("GET", "/v3/kv/put", "", All),
    ("PUT", "/v3/kv/put", "{}", All),
    ("DELETE", "/v3/kv/put", "", All),
    ("OPTIONS", "/v3/kv/put", "", All),
    ("POST", "/v3/kv/put/", "{}", All),
    ("POST", "/v3/kv/nope", "{}", All),
    ("GET", "/nope", "", All),
    ("POST", "/health", "", All),
    ("DELETE", "/version", "", All),
];
