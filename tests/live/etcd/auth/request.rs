//! Requests of the script. An answer is reduced to its content, without revisions: a request that
//! only etcd allows changes them.

use bytes::Bytes;
use kvraft_schema::pb::authpb::{Permission, UserAddOptions, permission};
use kvraft_schema::pb::etcdserverpb::request_op::Request as Op;
use kvraft_schema::pb::{etcdserverpb as pb, mvccpb, v3electionpb, v3lockpb};
use tonic::Status;

use crate::support::etcd_client::Client;

/// Sends the message `pb::$request` and formats the listed fields of `pb::$response`.
macro_rules! call {
    ($client:ident, $path:literal, $request:ident $fields:tt) => {
        call!($client, $path, $request $fields => AuthEnableResponse [])
    };
    ($client:ident, $path:literal, $request:ident {$($field:ident $(: $value:expr)?),*}
        => $response:ident [$($shown:ident),*]) => {{
        #[allow(clippy::needless_update, reason = "some requests set every field")]
        let request = pb::$request { $($field $(: $value)?,)* ..Default::default() };
        let _answer: pb::$response = $client.call(concat!("/etcdserverpb.", $path), request).await?;
        format!("{:?}", ($(_answer.$shown,)*))
    }};
}

pub async fn send(client: &Client, words: &[&str]) -> Result<String, Status> {
    let word = |at: usize| words.get(at).copied().unwrap_or_default().to_owned();
    let (name, id) = (word(1), word(1).parse().unwrap_or_default());
    Ok(match words[0] {
        "enable" => call!(client, "Auth/AuthEnable", AuthEnableRequest {}),
        "disable" => call!(client, "Auth/AuthDisable", AuthDisableRequest {}),
        "auth-status" => {
            call!(client, "Auth/AuthStatus", AuthStatusRequest {} => AuthStatusResponse [enabled])
        }
        "user-add" => {
            let options = Some(UserAddOptions { no_password: words.len() == 2 });
            call!(client, "Auth/UserAdd", AuthUserAddRequest { name, password: word(2), options })
        }
        "user-get" => {
            call!(
                client, "Auth/UserGet", AuthUserGetRequest { name } => AuthUserGetResponse [roles]
            )
        }
        "user-list" => {
            call!(client, "Auth/UserList", AuthUserListRequest {} => AuthUserListResponse [users])
        }
        "user-delete" => call!(client, "Auth/UserDelete", AuthUserDeleteRequest { name }),
        "passwd" => call!(
            client,
            "Auth/UserChangePassword",
            AuthUserChangePasswordRequest { name, password: word(2) }
        ),
        "grant-role" => call!(
            client,
            "Auth/UserGrantRole",
            AuthUserGrantRoleRequest { user: name, role: word(2) }
        ),
        "revoke-role" => {
            call!(client, "Auth/UserRevokeRole", AuthUserRevokeRoleRequest { name, role: word(2) })
        }
        "role-add" => call!(client, "Auth/RoleAdd", AuthRoleAddRequest { name }),
        "role-get" => call!(
            client, "Auth/RoleGet", AuthRoleGetRequest { role: name } => AuthRoleGetResponse [perm]
        ),
        "role-list" => {
            call!(client, "Auth/RoleList", AuthRoleListRequest {} => AuthRoleListResponse [roles])
        }
        "role-delete" => call!(client, "Auth/RoleDelete", AuthRoleDeleteRequest { role: name }),
        "permit" => {
            let (kind, (key, range_end)) =
                (permission::Type::from_str_name(words[2]), keys(words[3]));
            let perm = Some(Permission { perm_type: kind.unwrap().into(), key, range_end });
            call!(client, "Auth/RoleGrantPermission", AuthRoleGrantPermissionRequest { name, perm })
        }
        "forbid" => {
            let (key, range_end) = keys(words[2]);
            call!(
                client,
                "Auth/RoleRevokePermission",
                AuthRoleRevokePermissionRequest { role: name, key, range_end }
            )
        }
        "grant" => call!(client, "Lease/LeaseGrant", LeaseGrantRequest { id, ttl: 600 }),
        "revoke" => call!(client, "Lease/LeaseRevoke", LeaseRevokeRequest { id }),
        "ttl" => call!(
            client, "Lease/LeaseTimeToLive", LeaseTimeToLiveRequest { id, keys: words.len() > 2 }
                => LeaseTimeToLiveResponse [granted_ttl, keys]
        ),
        "leases" => call!(client, "Lease/LeaseLeases", LeaseLeasesRequest {}),
        "compact" => call!(client, "KV/Compact", CompactionRequest { revision: 1 << 40 }),
        "status" => call!(client, "Maintenance/Status", StatusRequest {}),
        "alarms" => call!(client, "Maintenance/Alarm", AlarmRequest {}),
        "disarm" => call!(client, "Maintenance/Alarm", AlarmRequest { action: 2, alarm: 1 }),
        "defragment" => call!(client, "Maintenance/Defragment", DefragmentRequest {}),
        "hash" => call!(client, "Maintenance/Hash", HashRequest {}),
        "hash-kv" => call!(client, "Maintenance/HashKV", HashKvRequest {}),
        "move-leader" => {
            call!(client, "Maintenance/MoveLeader", MoveLeaderRequest { target_id: 99 })
        }
        "members" => call!(client, "Cluster/MemberList", MemberListRequest {}),
        "member-remove" => call!(client, "Cluster/MemberRemove", MemberRemoveRequest { id: 99 }),
        "member-promote" => call!(client, "Cluster/MemberPromote", MemberPromoteRequest { id: 99 }),
        "keep-alive" | "snapshot" | "watch" | "lock" | "leader" => wait(client, words).await?,
        "txn" => format!("{}", client.txn(transaction(&words[1..])).await?.succeeded),
        _ => match operation(words) {
            Op::RequestRange(range) => pairs(&client.range(range).await?.kvs),
            Op::RequestPut(put) => pairs(client.put(put).await?.prev_kv.as_slice()),
            Op::RequestDeleteRange(delete) => {
                let path = "/etcdserverpb.KV/DeleteRange";
                let answer: pb::DeleteRangeResponse = client.call(path, delete).await?;
                format!("{} {}", answer.deleted, pairs(&answer.prev_kvs))
            }
            Op::RequestTxn(_) => unreachable!("only transactions nest"),
        },
    })
}

/// Sends a request of a stream, a lock or an election, and waits for the first answer.
async fn wait(client: &Client, words: &[&str]) -> Result<String, Status> {
    let name = Bytes::from(words.get(1).copied().unwrap_or_default().to_owned());
    Ok(match words[0] {
        "keep-alive" => {
            let request = pb::LeaseKeepAliveRequest { id: words[1].parse().unwrap() };
            let mut answers =
                client.stream_one("/etcdserverpb.Lease/LeaseKeepAlive", request).await?;
            format!("{:?}", answers.message().await?.map(|it: pb::LeaseKeepAliveResponse| it.ttl))
        }
        "snapshot" => {
            let path = "/etcdserverpb.Maintenance/Snapshot";
            let mut answers = client.stream_one(path, pb::SnapshotRequest {}).await?;
            while let Some(pb::SnapshotResponse { .. }) = answers.message().await? {}
            String::new()
        }
        "watch" => {
            let (key, range_end) = keys(words[1]);
            let create = pb::WatchCreateRequest { key, range_end, ..Default::default() };
            let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
            let request = pb::WatchRequest { request_union };
            let mut answers = client.stream_one("/etcdserverpb.Watch/Watch", request).await?;
            let first: pb::WatchResponse = answers.message().await?.expect("an answer");
            format!("{:?}", (first.created, first.canceled, first.watch_id, first.cancel_reason))
        }
        "lock" => {
            let request = v3lockpb::LockRequest { name, lease: 0 };
            let v3lockpb::LockResponse { key, .. } =
                client.call("/v3lockpb.Lock/Lock", request).await?;
            let unlocked =
                client.call("/v3lockpb.Lock/Unlock", v3lockpb::UnlockRequest { key }).await;
            unlocked.map(|v3lockpb::UnlockResponse { .. }| String::new())?
        }
        _ => {
            let request = v3electionpb::LeaderRequest { name };
            let answer = client.call("/v3electionpb.Election/Leader", request).await;
            answer.map(|it: v3electionpb::LeaderResponse| pairs(it.kv.as_slice()))?
        }
    })
}

/// Parses `key`, `start..end`, or `start..` for all keys from there on.
fn keys(text: &str) -> (Bytes, Bytes) {
    let (key, end) = text.split_once("..").map_or((text, ""), |(start, end)| {
        (if start.is_empty() { "\0" } else { start }, if end.is_empty() { "\0" } else { end })
    });
    (key.to_owned().into(), end.to_owned().into())
}

/// Parses `get`, `put` or `del` with its keys, and optionally `prev` or the ID of a lease. `nested`
/// wraps the rest in a transaction.
fn operation(words: &[&str]) -> Op {
    let ((key, range_end), prev_kv) = (keys(words[1]), words.contains(&"prev"));
    let lease = words.get(2).and_then(|it| it.parse().ok()).unwrap_or_default();
    match words[0] {
        "get" | "stale" => {
            let serializable = words[0] == "stale";
            Op::RequestRange(pb::RangeRequest {
                key,
                range_end,
                serializable,
                ..Default::default()
            })
        }
        "put" => {
            let value = "v".into();
            Op::RequestPut(pb::PutRequest { key, value, lease, prev_kv, ..Default::default() })
        }
        "del" => Op::RequestDeleteRange(pb::DeleteRangeRequest { key, range_end, prev_kv }),
        "nested" => Op::RequestTxn(transaction(&[&["then"], &words[1..]].concat())),
        other => panic!("unknown request {other}"),
    }
}

/// Parses `if KEYS`, `then OPERATION` or `else OPERATION`.
fn transaction(words: &[&str]) -> pb::TxnRequest {
    let branch = || vec![pb::RequestOp { request: Some(operation(&words[1..])) }];
    match words[0] {
        "if" => {
            let (key, range_end) = keys(words[1]);
            let compare = vec![pb::Compare { key, range_end, ..Default::default() }];
            pb::TxnRequest { compare, ..Default::default() }
        }
        "then" => pb::TxnRequest { success: branch(), ..Default::default() },
        _ => pb::TxnRequest { failure: branch(), ..Default::default() },
    }
}

fn pairs(items: &[mvccpb::KeyValue]) -> String {
    format!("{:?}", items.iter().map(|it| (&it.key, &it.value)).collect::<Vec<_>>())
}
