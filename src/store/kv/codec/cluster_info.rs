//! Encoding of alarms and announcements.

use capnp::{data, data_list};

use super::{DecodeFailure, struct_words, words};
use crate::{Alarm, AlarmKind, AlarmUpdate, Announcement};
use kvraft_schema::kv_capnp as schema;
use kvraft_types::NodeId;

pub(super) fn encode_alarm_update(update: AlarmUpdate, mut into: schema::alarm_order::Builder<'_>) {
    into.set_is_on(update.is_on);
    encode_alarm(Some(update.alarm), into.init_alarm());
}

pub(super) fn decode_alarm_update(
    from: schema::alarm_order::Reader<'_>,
) -> Result<AlarmUpdate, DecodeFailure> {
    let alarm = decode_alarm(from.get_alarm()?)?;
    let alarm = alarm.ok_or_else(|| DecodeFailure::Malformed("an alarm has no kind".into()))?;
    Ok(AlarmUpdate { alarm, is_on: from.get_is_on() })
}

/// Encodes an alarm, or none.
pub(super) fn encode_alarm(alarm: Option<Alarm>, mut into: schema::alarm::Builder<'_>) {
    let Some(Alarm { member, kind }) = alarm else { return };
    into.set_member(member.0);
    into.set_kind(match kind {
        AlarmKind::NoSpace => schema::alarm::Kind::NoSpace,
        AlarmKind::Corrupt => schema::alarm::Kind::Corrupt,
    });
}

pub(super) fn decode_alarm(
    from: schema::alarm::Reader<'_>,
) -> Result<Option<Alarm>, DecodeFailure> {
    let kind = match from.get_kind()? {
        schema::alarm::Kind::None if from.get_member() != 0 => {
            return Err(DecodeFailure::Malformed("an alarm has a member but no kind".into()));
        }
        schema::alarm::Kind::None => return Ok(None),
        schema::alarm::Kind::NoSpace => AlarmKind::NoSpace,
        schema::alarm::Kind::Corrupt => AlarmKind::Corrupt,
    };
    Ok(Some(Alarm { member: NodeId(from.get_member()), kind }))
}

/// Returns the words of an announcement, including the targets of its pointers.
pub(super) fn announcement_words(announcement: &Announcement) -> usize {
    let urls = &announcement.client_urls;
    struct_words::<schema::announcement::Builder<'_>>()
        + words(announcement.name.as_bytes())
        + urls.iter().map(|url| 1 + words(url.as_bytes())).sum::<usize>()
}

pub(super) fn encode_announcement(
    announcement: &Announcement,
    mut into: schema::announcement::Builder<'_>,
) {
    into.set_node(announcement.node.0);
    into.set_name(announcement.name.as_bytes());
    let mut list: data_list::Builder<'_> =
        into.init_client_urls(announcement.client_urls.len() as u32);
    for (position, url) in announcement.client_urls.iter().enumerate() {
        list.set(position as u32, url.as_bytes());
    }
}

pub(super) fn decode_announcement(
    from: schema::announcement::Reader<'_>,
) -> Result<Announcement, DecodeFailure> {
    let urls = from.get_client_urls()?.iter().map(|url| text(url?));
    Ok(Announcement {
        node: NodeId(from.get_node()),
        name: text(from.get_name()?)?,
        client_urls: urls.collect::<Result<_, _>>()?,
    })
}

fn text(bytes: data::Reader<'_>) -> Result<String, DecodeFailure> {
    let text = std::str::from_utf8(bytes);
    text.map(str::to_owned)
        .map_err(|_| DecodeFailure::Malformed("a string is not valid UTF-8".into()))
}
