//! Conversion of values to and from the structs of the schema, by one list of fields per struct.

use std::fmt::Display;
use std::str::FromStr;

use capnp::traits::OwnedStruct;
use capnp::{primitive_list, struct_list};

use crate::error::{ControlError, TextField};
use kvraft_config::SlowMotion;
use kvraft_types::{ClusterId, LogIndex, NodeId, Revision, Term};

/// Decoded value, or the reason why it is invalid.
pub(crate) type Decoded<T> = Result<T, Box<dyn std::error::Error>>;

/// Returns the error for an invalid value, with the innermost field that is known to be invalid.
pub(crate) fn in_field(field: &'static str, error: Box<dyn std::error::Error>) -> ControlError {
    match error.downcast() {
        Ok(inner) => *inner,
        Err(error) => ControlError::Malformed { field, why: error.to_string() },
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
/// | `nonempty` | an optional one, which is empty if absent |
/// | `nested`, `optional`, `list` | one struct, at most one, or any number |
/// | `nodes` | node ids |
/// | `absent` | a value that the struct of the schema lacks, and that is read as its default |
macro_rules! wire {
    ($type:ident in $schema:ident {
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
                Ok($type { $($($field: wire!(@field $group from, $($name)? $field),)*)* })
            }
        }
    };
    (@write absent $($_:tt)*) => {};
    (@field absent $($_:tt)*) => { Default::default() };
    (@write $group:ident $to:ident, $value:expr, $name:ident $($_:ident)?) => {
        pastey::paste!(wire!(@set $group $to, &$value, [<set_ $name>], [<init_ $name>]))
    };
    (@field $group:ident $from:ident, $name:ident $($_:ident)?) => {
        pastey::paste!({
            let name = stringify!([<$name:lower_camel>]);
            let read = || -> crate::wire::Decoded<_> {
                wire!(@get $group $from.[<get_ $name>](), $from.[<has_ $name>]())
            };
            read().map_err(|error| crate::wire::in_field(name, error))?
        })
    };

    (@set plain $to:ident, $value:expr, $set:ident, $_:ident) => {
        $to.$set(crate::wire::Scalar::encode($value))
    };
    (@get plain $get:expr, $_:expr) => { Ok(crate::wire::Scalar::decode($get)) };

    (@set choice $($rest:tt)*) => { wire!(@set plain $($rest)*) };
    (@get choice $get:expr, $_:expr) => { Ok(crate::wire::Scalar::decode($get?)) };

    (@set nonzero $to:ident, $value:expr, $set:ident, $_:ident) => {
        $to.$set($value.as_ref().map_or(0, crate::wire::Scalar::encode))
    };
    (@get nonzero $get:expr, $_:expr) => {
        Ok(($get != 0).then(|| crate::wire::Scalar::decode($get)))
    };

    (@set text $to:ident, $value:expr, $set:ident, $_:ident) => { $to.$set($value.to_string()) };
    (@get text $get:expr, $has:expr) => { crate::wire::parse($get) };

    (@set path $to:ident, $value:expr, $set:ident, $_:ident) => {
        $to.$set($value.to_string_lossy())
    };
    (@get path $($rest:tt)*) => { wire!(@get text $($rest)*) };

    (@set nonempty $to:ident, $value:expr, $set:ident, $_:ident) => {
        if let Some(value) = $value { $to.$set(value.to_string()) }
    };
    (@get nonempty $get:expr, $_:expr) => {
        (!$get?.is_empty()).then(|| crate::wire::parse($get)).transpose()
    };

    (@set nested $to:ident, $value:expr, $_:ident, $init:ident) => {
        crate::wire::Wire::write($value, $to.reborrow().$init())
    };
    (@get nested $get:expr, $has:expr) => { crate::wire::Wire::read($get?) };

    (@set optional $to:ident, $value:expr, $set:ident, $init:ident) => {
        if let Some(value) = $value { wire!(@set nested $to, value, $set, $init) }
    };
    (@get optional $get:expr, $has:expr) => {
        $has.then(|| crate::wire::Wire::read($get?)).transpose()
    };

    (@set list $to:ident, $value:expr, $_:ident, $init:ident) => {
        crate::wire::write_list($value, $to.reborrow().$init($value.len() as u32))
    };
    (@get list $get:expr, $has:expr) => { crate::wire::read_list($get?) };

    (@set nodes $to:ident, $value:expr, $_:ident, $init:ident) => {
        crate::wire::write_nodes($value, $to.reborrow().$init($value.len() as u32))
    };
    (@get nodes $get:expr, $has:expr) => {
        Ok($get?.iter().map(kvraft_types::NodeId).collect())
    };
}

/// Value that travels as a number, a flag or an enum of the schema.
pub(crate) trait Scalar: Sized {
    type Raw;

    fn encode(&self) -> Self::Raw;

    fn decode(raw: Self::Raw) -> Self;
}

macro_rules! scalars {
    ($($type:ty as $raw:ty: $encode:expr, $decode:expr;)*) => {$(
        impl crate::wire::Scalar for $type {
            type Raw = $raw;

            fn encode(&self) -> $raw {
                let encode: fn(&$type) -> $raw = $encode;
                encode(self)
            }

            fn decode(raw: $raw) -> Self {
                let decode: fn($raw) -> Self = $decode;
                decode(raw)
            }
        }
    )*};
}

scalars! {
    bool as bool: |flag| *flag, |raw| raw;
    u32 as u32: |number| *number, |raw| raw;
    u64 as u64: |number| *number, |raw| raw;
    NodeId as u64: |id| id.0, NodeId;
    ClusterId as u64: |id| id.0, ClusterId;
    LogIndex as u64: |index| index.0, LogIndex;
    Term as u64: |term| term.0, Term;
    Revision as u64: |revision| revision.0, Revision;
    SlowMotion as u32: |factor| factor.0, SlowMotion;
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
