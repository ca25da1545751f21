//! Names by which a fault selects calls of etcd's API.

/// Selects the calls that may change keys.
pub const WRITE: &str = "write";
/// Selects the calls that only read keys.
pub const READ: &str = "read";
pub const ANY: &str = "any";

/// Methods that go through the log. Only these can commit late.
pub const PROPOSALS: [&str; 11] = [
    "Put",
    "DeleteRange",
    "Txn",
    "Compact",
    "LeaseGrant",
    "LeaseRevoke",
    "Lock",
    "Unlock",
    "Campaign",
    "Proclaim",
    "Resign",
];

const OTHERS: [&str; 8] = [
    "Range",
    "LeaseKeepAlive",
    "LeaseTimeToLive",
    "LeaseLeases",
    "Leader",
    "MemberList",
    "Status",
    "Authenticate",
];

/// Returns the name as etcd spells it. Case and separators do not matter.
pub fn parse(text: &str) -> Result<&'static str, String> {
    let all = || [WRITE, READ, ANY].into_iter().chain(PROPOSALS).chain(OTHERS);
    match text.replace(['-', '_'], "").to_lowercase().as_str() {
        "get" => Ok("Range"),
        "del" | "delete" => Ok("DeleteRange"),
        "watch" => Err("watches have their own faults, such as stall-watch".to_owned()),
        name => all().find(|it| it.eq_ignore_ascii_case(name)).ok_or_else(|| {
            format!("`{text}` is not a method; there are {}", Vec::from_iter(all()).join(", "))
        }),
    }
}
