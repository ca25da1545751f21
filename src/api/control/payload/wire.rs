//! Building blocks for converting values to and from the structs of the schema.

use capnp::struct_list;
use capnp::traits::OwnedStruct;

use kvraft_schema::control_capnp::optional_u_int64;

/// Decoded value, or the reason why it is invalid.
pub(super) type Decoded<T> = Result<T, Box<dyn std::error::Error>>;

/// Type with a counterpart in the schema. `read` refuses the values that `Deserialize` refuses.
pub(super) trait Wire: Sized {
    type Schema: OwnedStruct;

    fn write(&self, to: <Self::Schema as OwnedStruct>::Builder<'_>);

    fn read(from: <Self::Schema as OwnedStruct>::Reader<'_>) -> Decoded<Self>;
}

pub(super) fn write_list<T: Wire>(items: &[T], mut to: struct_list::Builder<'_, T::Schema>) {
    for (at, item) in (0..).zip(items) {
        item.write(to.reborrow().get(at));
    }
}

pub(super) fn read_list<T: Wire>(from: struct_list::Reader<'_, T::Schema>) -> Decoded<Vec<T>> {
    from.iter().map(T::read).collect()
}

/// Reads a struct that may be null.
pub(super) fn optional<T: Wire>(
    present: bool,
    from: capnp::Result<<T::Schema as OwnedStruct>::Reader<'_>>,
) -> Decoded<Option<T>> {
    present.then(|| T::read(from?)).transpose()
}

/// Refuses a null pointer, which Cap'n Proto would read as a default value.
pub(super) fn required<R>(field: &str, present: bool, from: capnp::Result<R>) -> Decoded<R> {
    match present {
        true => Ok(from?),
        false => Err(format!("missing field `{field}`").into()),
    }
}

/// Refuses NaN and infinity, which the JSON of the state files cannot hold.
pub(super) fn finite(field: &str, value: f64) -> Decoded<f64> {
    match value.is_finite() {
        true => Ok(value),
        false => Err(format!("{field} must be a finite number, not {value}").into()),
    }
}

impl Wire for u64 {
    type Schema = optional_u_int64::Owned;

    fn write(&self, mut to: optional_u_int64::Builder<'_>) {
        to.set_value(*self);
    }

    fn read(from: optional_u_int64::Reader<'_>) -> Decoded<Self> {
        Ok(from.get_value())
    }
}
