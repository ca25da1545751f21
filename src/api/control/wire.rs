//! Conversion of values to and from the structs of the schema, by one list of fields per struct.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use capnp::traits::OwnedStruct;
use capnp::{primitive_list, struct_list};

use crate::error::TextField;
use kvraft_chaos::FaultId;
use kvraft_config::SlowMotion;
use kvraft_schema::control_capnp::optional_u_int64;
use kvraft_types::{ClusterId, LogIndex, NodeId, Revision, Term};

/// Decoded value, or the reason why it is invalid.
pub(crate) type Decoded<T> = Result<T, Box<dyn std::error::Error>>;

/// Invalid field of a struct. It displays only the reason.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct InvalidPayload {
    pub(crate) field: &'static str,
    pub(crate) why: String,
}

/// Returns the reason for an invalid value, with the innermost field that is known to be invalid.
pub(crate) fn in_field(field: &'static str, error: Box<dyn std::error::Error>) -> InvalidPayload {
    match error.downcast() {
        Ok(inner) => *inner,
        Err(error) => InvalidPayload { field, why: error.to_string() },
    }
}

/// Type with a counterpart in the schema. `read` refuses the values that `Deserialize` refuses.
pub(crate) trait Wire: Sized {
    type Schema: OwnedStruct;

    fn write(&self, to: <Self::Schema as OwnedStruct>::Builder<'_>);

    fn read(from: <Self::Schema as OwnedStruct>::Reader<'_>) -> Decoded<Self>;
}

/// Implements [`Wire`] for a struct. `a as b` names a field that the schema calls `b`.
///
/// | group | holds |
/// |---|---|
/// | `plain`, `choice` | a [`Scalar`]: a number or a flag, or an enum |
/// | `nonzero` | an optional number, which is zero if absent |
/// | `text`, `path` | a value that is displayed and parsed, or a path |
/// | `nonempty`, `optional_text` | an optional one, which is empty or null if absent |
/// | `nested`, `optional`, `list` | one struct, at most one, or any number |
/// | `nodes` | node ids |
///
/// The fields after `requires` must not be null, which Cap'n Proto would read as a default value.
macro_rules! wire {
    ($type:ident in $schema:ident $(requires($($required:ident),*))? {
        $($group:ident($($field:ident $(as $name:ident)?),*),)*
    }) => {
        impl crate::wire::Wire for $type {
            type Schema = kvraft_schema::control_capnp::$schema::Owned;

            fn write(&self, mut to: kvraft_schema::control_capnp::$schema::Builder<'_>) {
                $($(wire!(@write $group to, self.$field, $($name)? $field);)*)*
            }

            fn read(
                from: kvraft_schema::control_capnp::$schema::Reader<'_>,
            ) -> crate::wire::Decoded<Self> {
                $($(pastey::paste! {
                    let name = stringify!([<$required:lower_camel>]);
                    crate::wire::required(name, from.[<has_ $required>](), Ok(()))?;
                })*)?
                Ok($type { $($($field: wire!(@field $group from, $($name)? $field),)*)* })
            }
        }
    };
    (@write $group:ident $to:ident, $value:expr, $name:ident $($_:ident)?) => {
        pastey::paste!(wire!(@set $group $to, &$value, [<set_ $name>], [<init_ $name>]))
    };
    (@field $group:ident $from:ident, $name:ident $($_:ident)?) => {
        pastey::paste!({
            let name = stringify!([<$name:lower_camel>]);
            let read = || -> crate::wire::Decoded<_> {
                wire!(@get $group name, $from.[<get_ $name>](), $from.[<has_ $name>]())
            };
            read().map_err(|error| crate::wire::in_field(name, error))?
        })
    };

    (@set plain $to:ident, $value:expr, $set:ident, $_:ident) => {
        $to.$set(crate::wire::Scalar::encode($value))
    };
    (@get plain $name:ident, $get:expr, $_:expr) => { crate::wire::Scalar::decode($name, $get) };

    (@set choice $($rest:tt)*) => { wire!(@set plain $($rest)*) };
    (@get choice $name:ident, $get:expr, $_:expr) => { crate::wire::Scalar::decode($name, $get?) };

    (@set nonzero $to:ident, $value:expr, $set:ident, $_:ident) => {
        $to.$set($value.as_ref().map_or(0, crate::wire::Scalar::encode))
    };
    (@get nonzero $name:ident, $get:expr, $_:expr) => {
        ($get != 0).then(|| crate::wire::Scalar::decode($name, $get)).transpose()
    };

    (@set text $to:ident, $value:expr, $set:ident, $_:ident) => { $to.$set($value.to_string()) };
    (@get text $_:ident, $get:expr, $has:expr) => { crate::wire::parse($get) };

    (@set path $to:ident, $value:expr, $set:ident, $_:ident) => {
        $to.$set($value.to_string_lossy())
    };
    (@get path $($rest:tt)*) => { wire!(@get text $($rest)*) };

    (@set optional_text $to:ident, $value:expr, $set:ident, $_:ident) => {
        if let Some(value) = $value { $to.$set(value.to_string()) }
    };
    (@get optional_text $_:ident, $get:expr, $has:expr) => {
        $has.then(|| crate::wire::parse($get)).transpose()
    };

    (@set nonempty $($rest:tt)*) => { wire!(@set optional_text $($rest)*) };
    (@get nonempty $name:ident, $get:expr, $_:expr) => {
        wire!(@get optional_text $name, $get, !$get?.is_empty())
    };

    (@set nested $to:ident, $value:expr, $_:ident, $init:ident) => {
        crate::wire::Wire::write($value, $to.reborrow().$init())
    };
    (@get nested $_:ident, $get:expr, $has:expr) => { crate::wire::Wire::read($get?) };

    (@set optional $to:ident, $value:expr, $set:ident, $init:ident) => {
        if let Some(value) = $value { wire!(@set nested $to, value, $set, $init) }
    };
    (@get optional $_:ident, $get:expr, $has:expr) => {
        $has.then(|| crate::wire::Wire::read($get?)).transpose()
    };

    (@set list $to:ident, $value:expr, $_:ident, $init:ident) => {
        crate::wire::write_list($value, $to.reborrow().$init($value.len() as u32))
    };
    (@get list $_:ident, $get:expr, $has:expr) => { crate::wire::read_list($get?) };

    (@set nodes $to:ident, $value:expr, $_:ident, $init:ident) => {
        crate::wire::write_nodes($value, $to.reborrow().$init($value.len() as u32))
    };
    (@get nodes $_:ident, $get:expr, $has:expr) => {
        Ok($get?.iter().map(kvraft_types::NodeId).collect())
    };
}

/// Value that travels as a number, a flag or an enum of the schema.
pub(crate) trait Scalar: Sized {
    type Raw;

    fn encode(&self) -> Self::Raw;

    fn decode(field: &str, raw: Self::Raw) -> Decoded<Self>;
}

macro_rules! scalars {
    ($($type:ty as $raw:ty: $encode:expr, $decode:expr;)*) => {$(
        impl crate::wire::Scalar for $type {
            type Raw = $raw;

            fn encode(&self) -> $raw {
                let encode: fn(&$type) -> $raw = $encode;
                encode(self)
            }

            fn decode(field: &str, raw: $raw) -> crate::wire::Decoded<Self> {
                let decode: fn(&str, $raw) -> crate::wire::Decoded<Self> = $decode;
                decode(field, raw)
            }
        }
    )*};
}

scalars! {
    bool as bool: |flag| *flag, |_, raw| Ok(raw);
    u32 as u32: |number| *number, |_, raw| Ok(raw);
    u64 as u64: |number| *number, |_, raw| Ok(raw);
    f64 as f64: |number| *number, finite;
    Duration as u64: |time| time.as_micros().try_into().unwrap_or(u64::MAX), duration;
    NodeId as u64: |id| id.0, |_, raw| Ok(NodeId(raw));
    ClusterId as u64: |id| id.0, |_, raw| Ok(ClusterId(raw));
    FaultId as u64: |id| id.0, |_, raw| Ok(FaultId(raw));
    LogIndex as u64: |index| index.0, |_, raw| Ok(LogIndex(raw));
    Term as u64: |term| term.0, |_, raw| Ok(Term(raw));
    Revision as u64: |revision| revision.0, |_, raw| Ok(Revision(raw));
    SlowMotion as u32: |factor| factor.0, |_, raw| Ok(SlowMotion(raw));
}

/// Refuses NaN and infinity, which the JSON of the state files cannot hold.
pub(crate) fn finite(field: &str, value: f64) -> Decoded<f64> {
    match value.is_finite() {
        true => Ok(value),
        false => Err(format!("{field} must be a finite number, not {value}").into()),
    }
}

/// Refuses a duration that a policy's JSON cannot hold.
fn duration(field: &str, micros: u64) -> Decoded<Duration> {
    match micros < 10u64.pow(18) {
        true => Ok(Duration::from_micros(micros)),
        false => Err(format!("{field} of {micros} is too long").into()),
    }
}

pub(crate) fn parse<T: FromStr<Err: Display>>(text: TextField<'_>) -> Decoded<T> {
    text?.to_str()?.parse().map_err(|error: T::Err| error.to_string().into())
}

pub(crate) fn write_list<T: Wire>(items: &[T], mut to: struct_list::Builder<'_, T::Schema>) {
    for (at, item) in (0..).zip(items) {
        item.write(to.reborrow().get(at));
    }
}

pub(crate) fn read_list<T: Wire>(from: struct_list::Reader<'_, T::Schema>) -> Decoded<Vec<T>> {
    from.iter().map(T::read).collect()
}

pub(crate) fn write_nodes<'a>(
    nodes: impl IntoIterator<Item = &'a NodeId>,
    mut to: primitive_list::Builder<'_, u64>,
) {
    (0..).zip(nodes).for_each(|(at, node)| to.set(at, node.0));
}

/// Refuses a null pointer, which Cap'n Proto would read as a default value.
pub(crate) fn required<R>(field: &str, present: bool, from: capnp::Result<R>) -> Decoded<R> {
    match present {
        true => Ok(from?),
        false => Err(format!("missing field `{field}`").into()),
    }
}

/// A number that may be absent travels in a struct of its own.
impl<T: Scalar<Raw = u64>> Wire for T {
    type Schema = optional_u_int64::Owned;

    fn write(&self, mut to: optional_u_int64::Builder<'_>) {
        to.set_value(self.encode());
    }

    fn read(from: optional_u_int64::Reader<'_>) -> Decoded<Self> {
        T::decode("value", from.get_value())
    }
}
